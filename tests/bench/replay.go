package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
)

const (
	// replayPerSecond is the rate at which space and memory are compared. It nearly fills the servers' CPU.
	replayPerSecond = 1000
	// Latency is compared at latencyPerSecond, where the CPU has idle time. latencyChanges takes 15 s at that rate.
	latencyPerSecond = 300
	latencyChanges   = 4500
	// replayPendingMax limits the writes that await a response, so that a slow machine lowers the rate instead of
	// causing timeouts. Later writes start late, which their latency includes.
	replayPendingMax = 250
	// compressFlag makes Holdfast's members compress values.
	compressFlag = "--compress-values"
)

// replayRows returns the rows that replay -recording, each with and without compression.
func replayRows() (rows []row) {
	replayRow := func(name, about string, plan replayPlan) row {
		return row{
			name: name, about: about, clients: apiServers, connections: apiServers, load: idle, steps: plan.steps,
			threeOnly: true, recorded: true,
		}
	}
	highest := replayRow("replay-highest", "the history of a real Kubernetes control plane from -recording, as fast as possible, "+
		"to three watchers", replayPlan{})
	latency := replayRow("replay-latency", "4,500 writes from the middle of that history, at 300 a second",
		replayPlan{perSecond: latencyPerSecond, changesMax: latencyChanges})
	space := replayRow("replay", "the whole history at 1,000 writes a second, for the sizes on disk and in memory",
		replayPlan{perSecond: replayPerSecond})
	relayed := replayRow("replay-relayed", "the same through relays that count the bytes between the servers",
		replayPlan{perSecond: replayPerSecond})
	random := replayRow("replay-random", "the same without relays, with random bytes in place of each value",
		replayPlan{perSecond: replayPerSecond, randomValues: true})
	relayed.relayed, random.oursOnly = true, true
	for _, r := range []row{highest, latency, space, relayed, random, kubernetesRow()} {
		compressed := r
		compressed.name, compressed.about = r.name+"-compressed", "the same with "+compressFlag
		compressed.base, compressed.ownArgs, compressed.sameOnEtcd = r.name, []string{compressFlag}, true
		rows = append(rows, r, compressed)
	}
	return rows
}

// replayPlan says which changes of the recording a row writes, and how fast.
type replayPlan struct {
	perSecond    int // 0 means as fast as replayPendingMax allows
	changesMax   int // 0 means all
	randomValues bool
}

// choose returns the changes to write. It takes a part from the middle, because a recording begins with the
// start of the control plane, which is not typical.
func (p replayPlan) choose(changes []change) []change {
	if p.changesMax > 0 && p.changesMax < len(changes) {
		changes = changes[(len(changes)-p.changesMax)/2:][:p.changesMax]
	}
	changes = withoutUnknownDeletes(changes)
	if random := rand.New(rand.NewPCG(8, 0)); p.randomValues {
		for i := range changes {
			changes[i].value = value(random, len(changes[i].value))
		}
	}
	return changes
}

// due returns when change n is due, if the first one was at began.
func (p replayPlan) due(began time.Time, n int) time.Time {
	if p.perSecond == 0 {
		return time.Now()
	}
	return began.Add(time.Duration(n) * time.Second / time.Duration(p.perSecond))
}

// steps replays the recording, and then checks and lists the result.
func (p replayPlan) steps(ctx context.Context, st *stage) error {
	changes, err := readRecording(st.recording)
	if err != nil {
		return err
	}
	changes = p.choose(changes)
	if err := st.warmUp(ctx); err != nil {
		return err
	}
	if err := (replay{st, p, changes}).measure(ctx); err != nil {
		return err
	}
	if err := st.measureDatabases(ctx); err != nil {
		return err
	}
	return st.measureLists(ctx, finalValues(changes))
}

// replay writes changes as API servers do, while each of them watches all keys.
type replay struct {
	*stage

	plan    replayPlan
	changes []change
}

// measure returns when every watcher has received every change.
func (r replay) measure(ctx context.Context) error {
	const timeEach = 20 * time.Millisecond // far more than any plan takes
	ctx, cancel := context.WithTimeout(ctx, waitTimeout+time.Duration(len(r.changes))*timeEach)
	defer cancel()
	granted, err := pb.NewLeaseClient(r.target.conn(0)).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: eventsTTL})
	if err != nil {
		return err
	}
	group, running := errgroup.WithContext(ctx)
	for server := range apiServers {
		stream, err := pb.NewWatchClient(r.target.conn(server)).Watch(running)
		if err == nil {
			err = createWatch(stream, &pb.WatchCreateRequest{Key: allKeys().Key, RangeEnd: allKeys().RangeEnd, PrevKv: true})
		}
		if err != nil {
			return err
		}
		group.Go(func() error { return r.receive(stream) })
	}
	if err := r.open(); err != nil {
		return err
	}
	group.Go(func() error { return r.profile(running) })
	group.Go(func() error { return r.write(running, granted.GetID()) })
	return errors.Join(group.Wait(), r.shut())
}

// write sends each change when it is due, and not before the previous change of its key has returned.
func (r replay) write(ctx context.Context, lease int64) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(replayPendingMax)
	revisions, began := map[string]chan int64{}, time.Now() // each key's next mod revision
	for n, c := range r.changes {
		due, previous, next := r.plan.due(began, n), revisions[string(c.key)], make(chan int64, 1)
		revisions[string(c.key)] = next
		if err := pause(ctx, time.Until(due)); err != nil {
			return errors.Join(group.Wait(), err)
		}
		group.Go(func() error {
			defer close(next)
			var known int64
			if previous != nil {
				known = <-previous
			}
			response, err := pb.NewKVClient(r.target.conn(n)).Txn(ctx, c.guarded(known, lease))
			if err == nil && !response.GetSucceeded() {
				err = fmt.Errorf("%q does not have the mod revision %d", c.key, known)
			}
			if !c.deleted {
				next <- response.GetHeader().GetRevision()
			}
			r.meter.record(time.Since(due))
			return err
		})
	}
	return group.Wait()
}

// guarded returns the transaction that makes the change if its key has the given mod revision.
func (c change) guarded(revision, lease int64) *pb.TxnRequest {
	if !c.leased {
		lease = 0
	}
	op := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: c.key, Value: c.value, Lease: lease}}}
	if c.deleted {
		op.Request = &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: c.key}}
	}
	txn := &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: c.key, Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: revision}}},
		Success: []*pb.RequestOp{op},
	}
	if revision != 0 {
		txn.Failure = []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: c.key}}}}
	}
	return txn
}

// receive reads as many events as there are changes.
func (r replay) receive(stream pb.Watch_WatchClient) error {
	for received := 0; received < len(r.changes); {
		response, err := stream.Recv()
		if err != nil || response.GetCanceled() {
			return errors.Join(fmt.Errorf("a watch has ended after %d events of %d", received, len(r.changes)), err)
		}
		for _, event := range response.GetEvents() {
			if received++; event.GetKv().GetVersion() != 1 && event.GetPrevKv() == nil {
				return fmt.Errorf("an event of %q has no previous value", event.GetKv().GetKey())
			}
		}
	}
	return nil
}
