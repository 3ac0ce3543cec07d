package replay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/cli/internal/backup/segment"
	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
	"github.com/holdfastdb/holdfast/cli/internal/progress"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/cluster/history"
)

// Compare returns an error unless a running cluster has the range's history: the same keys at its last
// revision, the same generation, and users and roles that are the same or newer. It reports whether they are newer.
func (r *Replayer) Compare(ctx context.Context, client *connect.Client, v Verified) (newerAuth bool, _ error) {
	task := r.Reporter.Start("reading the cluster", progress.Keys, int64(v.Keys))
	defer task.End()
	live := newKeyspace()
	cluster := client.History(r.Logger, 0)
	err := cluster.Scan(ctx, history.Prefix(""), v.LastRevision, func(kv *mvccpb.KeyValue) bool {
		live.set(&mvccpb.Event{Kv: kv})
		task.Add(1)
		return true
	})
	if errors.Is(err, rpctypes.ErrGRPCFutureRev) {
		return false, fmt.Errorf("the cluster has not reached revision %d: it is another cluster, or was restored or emptied", v.LastRevision)
	} else if err != nil {
		return false, fmt.Errorf("cannot read the cluster at revision %d: %w", v.LastRevision, err)
	}
	if live.hash != v.Hash {
		return false, fmt.Errorf("at revision %d the cluster has %d keys with the hash %016x, but the backup has %d with %016x",
			v.LastRevision, len(live.keys), live.hash, v.Keys, v.Hash)
	}
	source := &follow.Source{Client: client, Logger: r.Logger}
	_, err = source.Continues(ctx, v.generation, time.Time{})
	if err == nil && v.auth != nil {
		newerAuth, err = source.CheckAuth(ctx, v.auth)
	}
	if errors.Is(err, rpctypes.ErrGRPCPermissionDenied) {
		return false, ErrOnlyKeys
	}
	return newerAuth, err
}

// ErrOnlyKeys is returned by Compare if the keys are equal, and the user may compare nothing else.
var ErrOnlyKeys = errors.New("only the keys were compared: the generation, users and roles need the root role")

// Lag is how far the end of a backup is behind its cluster.
type Lag struct {
	Revisions int64
	// Age is the time since the backup was last known to be complete.
	Age time.Duration
	// Auth is set if the backup lacks a change of users or roles, which takes no revision.
	Auth bool
}

func (l Lag) String() string {
	auth := ""
	if l.Auth {
		auth = " lacks a change of users or roles,"
	}
	return fmt.Sprintf("%d revisions behind the cluster,%s and was complete %v ago", l.Revisions, auth, l.Age.Round(100*time.Millisecond))
}

const (
	// takeoverDefault is assumed for segments that do not name their writer's takeover timeout.
	takeoverDefault = 30 * time.Second
	// leastIdle is the least time without a segment after which a complete backup may count as stopped, and
	// leastAwait the least time to wait for its next segment.
	leastIdle, leastAwait = 15 * time.Second, 2 * time.Second
	awaitPoll             = 200 * time.Millisecond
)

// Lag returns the backup's lag, or an error if it has stopped. A backup that is behind or silent gets half
// its takeover timeout to make progress, which is longer than the time between an idle instance's segments.
// newerAuth is the result of Compare.
func (r *Replayer) Lag(ctx context.Context, client *connect.Client, newerAuth bool) (Lag, error) {
	head, err := (&follow.Source{Client: client, Logger: r.Logger}).Head(ctx)
	if err != nil {
		return Lag{}, err
	}
	first, err := r.lastSegment(ctx, 0)
	if err != nil {
		return Lag{}, err
	}
	takeover := cmp.Or(first.TakeoverTimeout, takeoverDefault)
	for last, began := first, time.Now(); ; {
		wrote := last.Sequence > first.Sequence
		lag := Lag{max(head.GetRevision()-last.LastRevision, 0), max(time.Since(time.Unix(0, last.Time)), 0), newerAuth && !wrote}
		if last.LastRevision > first.LastRevision || lag.Revisions == 0 && !lag.Auth && (wrote || lag.Age < max(takeover, leastIdle)) {
			return lag, nil
		}
		if time.Since(began) > max(takeover/2, leastAwait) {
			return lag, fmt.Errorf(`the backup has stopped: it is %s; check "holdfast backup run"`, lag)
		}
		if err := clock.Pause(ctx, awaitPoll); err != nil {
			return lag, err
		}
		if last, err = r.lastSegment(ctx, last.Sequence); err != nil {
			return lag, err
		}
	}
}

// lastSegment returns the last segment, which is no earlier than number known.
func (r *Replayer) lastSegment(ctx context.Context, known uint64) (*segment.Segment, error) {
	last, err := r.Archive.Last(ctx, known)
	if err != nil {
		return nil, err
	}
	return r.Archive.Segment(ctx, max(last, known, 1))
}
