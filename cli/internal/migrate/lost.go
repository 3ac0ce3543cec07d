package migrate

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/cli/internal/follow"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
	"github.com/holdfastdb/holdfast/services/process/command"
)

// lostWrite is a line of "standby lost --write-out json". As in etcdctl's JSON, keys and values are in base64.
type lostWrite struct {
	Revision int64  `json:"revision"`
	Type     string `json:"type"`
	Key      []byte `json:"key"`
	Value    []byte `json:"value,omitempty"`
	Lease    int64  `json:"lease,omitempty"`
}

// printLost reads a snapshot, which unlike a watch has the writes that outlived a compaction.
func (m *migrator) printLost(ctx context.Context, read sites) error {
	state := read.target.GetState()
	copied := cmp.Or(state.GetFinished().GetForcedAtRevision(), state.GetFinished().GetRevision())
	snapshot, err := m.source.Download(ctx, m.progress)
	if err != nil {
		return fmt.Errorf("cannot download a snapshot of the old primary: %w", plain(err))
	}
	defer snapshot.File.Close()
	shared := m.checkShared(ctx, snapshot, state, copied)
	if shared != nil && !errors.Is(shared, errUncompared) {
		return shared
	}
	if err := cmp.Or(m.listWrites(snapshot, copied), shared); err != nil {
		return err
	}
	var gaps []string
	if !read.fenced {
		gaps = append(gaps, `the old primary still accepts writes: run "holdfast standby promote" again to fence it`)
	}
	if snapshot.CompactRevision > copied {
		gaps = append(gaps, fmt.Sprintf("the old primary was compacted at revision %d, "+
			"so up to there the list lacks deletions and overwritten values", snapshot.CompactRevision))
	}
	if gaps != nil {
		return command.Partial("%s", strings.Join(gaps, "; "))
	}
	return nil
}

var errUncompared = errors.New("the list may be incomplete: the old primary was restored or recreated, and a " +
	"compaction prevents comparing its earlier writes with the standby's; save a snapshot of it before you empty it")

// checkShared returns an error if the old primary's revisions up to copied are not those that the standby copied.
func (m *migrator) checkShared(ctx context.Context, snapshot *follow.Snapshot, state *migrationv1.State,
	copied int64,
) error {
	// --force-new-cluster begins a generation without changing the history, so the keys decide.
	doubtful := state.GetClaim().GetSourceRefused() || sameGeneration(state, snapshot.Generation) != nil ||
		snapshot.Bumped && snapshot.CompactRevision > copied
	state = proto.CloneOf(state)
	state.Claim.SourceGeneration = nil
	l := loader{copier: &copier{migrator: m}, snapshot: snapshot, head: copied, base: snapshot.CompactRevision}
	_, err := l.checkSnapshot(ctx, &migrationv1.ImportResponse{State: state, Revision: copied})
	switch compacted := errors.Is(err, rpctypes.ErrGRPCCompacted); {
	case errors.Is(err, follow.ErrDiverged):
		return fmt.Errorf(`%w; so its earlier writes may differ too: save a snapshot of the old primary, `+
			`and list them with "holdfast history"`, err)
	case doubtful && (compacted || err == nil && snapshot.CompactRevision > copied):
		return errUncompared
	case compacted:
		fmt.Fprintln(m.stderr, "The standby was compacted since its promotion, so the two could not be compared. "+
			"If the old primary was started from older disks, the list is incomplete.")
		return nil
	}
	return err
}

// listWrites prints the snapshot's writes after a revision, and a summary on stderr.
func (m *migrator) listWrites(snapshot *follow.Snapshot, after int64) error {
	out, count := bufio.NewWriter(m.stdout), 0
	err := snapshot.Scan(after, snapshot.Revision, func(event *mvccpb.Event, _ int64) error {
		if len(event.GetKv().GetKey()) == 0 { // the row that has raised the revision
			return nil
		}
		count++
		return m.printWrite(out, event)
	})
	if err := cmp.Or(err, out.Flush()); err != nil {
		return err
	}
	fmt.Fprintf(m.stderr, "Writes that only the old primary has, after revision %d: %d.\n", after, count)
	return nil
}

func (m *migrator) printWrite(out io.Writer, event *mvccpb.Event) (err error) {
	switch kv := event.GetKv(); {
	case m.format == "json":
		write := lostWrite{kv.GetModRevision(), event.GetType().String(), kv.GetKey(), kv.GetValue(), kv.GetLease()}
		err = json.NewEncoder(out).Encode(write)
	case event.GetType() == mvccpb.Event_DELETE:
		_, err = fmt.Fprintf(out, "%d DELETE %q\n", kv.GetModRevision(), kv.GetKey())
	default:
		_, err = fmt.Fprintf(out, "%d PUT %q %q\n", kv.GetModRevision(), kv.GetKey(), kv.GetValue())
	}
	return err
}
