package migrate

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/cli/internal/follow"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
	"github.com/holdfastdb/holdfast/services/base/await"
)

const (
	// batchBytes is the size at which addRevision waits for the target. Most batches then fit in one request.
	batchBytes = partBytes * 3 / 4
	// heartbeatInterval is the longest time between two requests to the target. Each request shows that this
	// command is alive, and fails once another command has taken over the target.
	heartbeatInterval = time.Second
	// progressInterval is the least time between two requests that only report the progress of an idle copy.
	progressInterval = 200 * time.Millisecond
)

// writer batches changes and sends them to the target in order. It is safe for concurrent use.
type writer struct {
	// sending guards claim and ended. After one error every send fails, because the changes that follow
	// would leave a gap.
	sending sync.Mutex
	claim   *claim
	ended   error
	last    atomic.Pointer[migrationv1.ImportResponse]
	wake    chan struct{}

	mu    sync.Mutex
	batch *migrationv1.Changes
	// leases holds the batch's leases with their TTLs, or 0 for those that ended.
	leases map[int64]int64
	bytes  int
	// revision is the target's revision once the batch is applied.
	revision int64
	// changed, if not nil, maps keys to the revision of their last change.
	changed map[string]int64
	// holding is set while the target must not apply the batches yet.
	holding bool
	// progress is that of a standby once the batch is applied. current replaces its CurrentUnixMs, unless it is zero.
	progress *migrationv1.Progress
	current  time.Time
	// frozen keeps current from advancing.
	frozen bool
	// taken is when the last batch was taken.
	taken time.Time
	// unconfirmed is the sequence of a step that the target answered at the time unconfirmedAt, or 0. The first read of
	// the source that begins after that time confirms it; see migrationv1.Changes.CurrentAtSequence.
	unconfirmed   uint64
	unconfirmedAt time.Time
}

func newWriter(c *claim) *writer {
	w := &writer{claim: c, wake: make(chan struct{}, 1), batch: &migrationv1.Changes{}, leases: map[int64]int64{}, revision: c.last.GetRevision()}
	stored := c.last.GetState().GetProgress()
	w.progress = &migrationv1.Progress{CurrentUnixMs: stored.GetCurrentUnixMs(), ChangedUnixMs: stored.GetChangedUnixMs()}
	w.last.Store(c.last)
	return w
}

// state returns the target's state after the last batch that was sent.
func (w *writer) state() *migrationv1.ImportResponse { return w.last.Load() }

// run sends batches and heartbeats until ctx ends or a send fails.
func (w *writer) run(ctx context.Context) error {
	for {
		select {
		case <-w.wake:
		case <-time.After(heartbeatInterval):
		case <-ctx.Done():
			return ctx.Err()
		}
		if err := w.flush(ctx); err != nil {
			return err
		}
	}
}

// flush returns once the target has applied everything added before the call.
func (w *writer) flush(ctx context.Context) error {
	w.sending.Lock()
	defer w.sending.Unlock()
	if w.ended == nil {
		batch, hold := w.takeBatch()
		w.ended = w.claim.send(ctx, batch, hold)
		w.last.Store(w.claim.last)
		w.awaitConfirmation()
	}
	return w.ended
}

// awaitConfirmation makes the last step the next to be confirmed, unless an earlier one is still waiting for that.
// The caller holds w.sending.
func (w *writer) awaitConfirmation() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.unconfirmed == 0 {
		w.unconfirmed, w.unconfirmedAt = w.claim.last.GetState().GetSequence(), w.claim.answered
	}
}

// takeBatch returns the batch and begins the next. The caller holds w.sending.
func (w *writer) takeBatch() (_ *migrationv1.Changes, hold bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	batch := w.batch
	if w.claim.own.GetStandby() {
		batch.Progress = proto.CloneOf(w.progress)
		if !w.current.IsZero() {
			batch.Progress.CurrentUnixMs = w.claim.targetTime(w.current)
		}
	}
	w.taken = time.Now()
	for _, id := range slices.Sorted(maps.Keys(w.leases)) {
		if ttl := w.leases[id]; ttl > 0 {
			batch.GrantedLeases = append(batch.GrantedLeases, &migrationv1.Lease{Id: id, TtlS: ttl})
		} else {
			batch.RevokedLeases = append(batch.RevokedLeases, id)
		}
	}
	w.batch, w.leases, w.bytes = &migrationv1.Changes{}, map[int64]int64{}, 0
	select {
	case <-w.wake:
	default:
	}
	return batch, w.holding
}

// edit changes the batch and has run send it.
func (w *writer) edit(change func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change()
	if !w.holding { // a message has a limited number of parts, so held batches are sent when they are full
		await.Notify(w.wake)
	}
}

// setCurrent records that every revision which the source committed before a time has been added. primary is set if
// no other cluster is known to have replaced the source by then; only such a time releases linearizable reads.
func (w *writer) setCurrent(current time.Time, primary bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.frozen {
		return
	}
	w.current = current
	if w.unconfirmed != 0 && current.After(w.unconfirmedAt) && primary {
		w.batch.CurrentAtSequence = w.unconfirmed
		w.unconfirmed = 0
	}
	if time.Since(w.taken) >= progressInterval {
		await.Notify(w.wake)
	}
}

// freeze sets whether the standby's lag grows although it has the source's revisions. It then counts from since, or
// from the stored time if that is zero. freeze reports whether the setting has changed.
func (w *writer) freeze(frozen bool, since time.Time) (changed bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if frozen && since.Before(w.current) {
		w.current = since
	}
	changed = frozen != w.frozen
	w.frozen = frozen
	return changed
}

// setLoading records whether the revisions come from a downloaded snapshot.
func (w *writer) setLoading(loading bool) { w.edit(func() { w.progress.Loading = loading }) }

// addRevision adds a revision that the source committed no later than the given time.
func (w *writer) addRevision(ctx context.Context, r *migrationv1.Revision, committed time.Time) error {
	full := false
	w.edit(func() {
		w.batch.Revisions, w.revision = append(w.batch.Revisions, r), r.GetRevision()
		w.progress.ChangedUnixMs = committed.UnixMilli()
		w.bytes += r.SizeVT()
		full = w.bytes >= batchBytes
		for _, change := range r.GetChanges() {
			if w.changed != nil {
				w.changed[string(change.GetKey())] = r.GetRevision()
			}
		}
	})
	if full {
		return w.flush(ctx)
	}
	return nil
}

// beginBase notifies the target that compaction has left gaps in the revisions up to base. If atOnce is set, the
// target applies none of them before completeBase.
func (w *writer) beginBase(base int64, atOnce bool) {
	w.edit(func() {
		w.batch.BaseRevision = base
		w.holding = atOnce
	})
}

// completeBase notifies the target that all revisions up to base have been added.
func (w *writer) completeBase(base int64) {
	w.edit(func() {
		w.batch.BaseComplete = true
		w.revision = max(w.revision, base)
		w.holding = false
	})
}

// compact compacts the target at revision, or at the last revision added if that is lower.
func (w *writer) compact(revision int64) {
	w.edit(func() { w.batch.CompactRevision = max(w.batch.CompactRevision, min(revision, w.revision)) })
}

// setLease grants a lease, or revokes it if ttl is 0.
func (w *writer) setLease(id, ttl int64) { w.edit(func() { w.leases[id] = ttl }) }

// replaceLeases makes the given leases the only ones.
func (w *writer) replaceLeases(leases map[int64]int64) {
	w.edit(func() {
		w.batch.ReplaceLeases = true
		clear(w.leases)
		maps.Copy(w.leases, leases)
	})
}

func (w *writer) setAuth(a *follow.Auth) {
	auth := &migrationv1.Auth{Enabled: a.Enabled(), Revision: a.Revision()}
	for _, row := range a.Users {
		auth.Users = append(auth.Users, row.Value)
	}
	for _, row := range a.Roles {
		auth.Roles = append(auth.Roles, row.Value)
	}
	w.edit(func() { w.batch.Auth = auth })
}

// trackChanges starts recording which keys change.
func (w *writer) trackChanges() { w.edit(func() { w.changed = map[string]int64{} }) }

// takeChanged returns and forgets the recorded keys whose last change is at or below revision.
func (w *writer) takeChanged(revision int64) (keys []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for key, changed := range w.changed {
		if changed <= revision {
			keys = append(keys, key)
			delete(w.changed, key)
		}
	}
	return keys
}

// finish opens the target to client writes. It calls sending just before it sends that request. Nothing is
// sent afterwards.
func (w *writer) finish(ctx context.Context, revision int64, sending func()) error {
	w.sending.Lock()
	defer w.sending.Unlock()
	if w.ended != nil {
		return w.ended
	}
	sending()
	err := w.claim.next(ctx, &migrationv1.ImportRequest{Step: &migrationv1.ImportRequest_Finish{Finish: &migrationv1.Finish{Revision: revision}}})
	w.ended = cmp.Or(err, errFinished)
	return err
}

func revisionOf(r follow.Record) *migrationv1.Revision {
	revision := &migrationv1.Revision{Revision: r.Revision, Changes: make([]*migrationv1.KeyChange, len(r.Events))}
	for sub, event := range r.Events {
		revision.Changes[sub] = changeOf(event, int64(sub))
	}
	return revision
}

func changeOf(event *mvccpb.Event, sub int64) *migrationv1.KeyChange {
	kv := event.GetKv()
	return &migrationv1.KeyChange{
		SubRevision: sub, Key: kv.GetKey(), Deleted: event.GetType() == mvccpb.Event_DELETE,
		Value: kv.GetValue(), CreateRevision: kv.GetCreateRevision(), Version: kv.GetVersion(), Lease: kv.GetLease(),
	}
}
