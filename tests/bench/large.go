package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
)

const (
	largeValueBytes = 5 << 10
	// largeStoredBytes is the space that such a value takes in the database.
	largeStoredBytes = 6 << 10
	largeWriters     = 4
	// largeRestarts is the number of restarts of each kind, of which the median counts.
	largeRestarts = 5
	// largeTimeout limits each step of the row.
	largeTimeout = 15 * time.Minute
)

// largeRow returns the row with a database of -large-gb.
func largeRow() row {
	return row{
		name: "large", about: "a database of -large-gb: replacing a member, restarting it after a kill and after a stop, a snapshot " +
			"and a defragmentation; runs only if -row names it",
		clients: largeWriters, connections: largeWriters, place: besideAMember, load: idle, steps: large, threeOnly: true, onRequest: true,
		args: append(shortLogs(), "--quota-backend-bytes", "34359738368"),
	}
}

// largeFigures holds the results of the large rows, besides those of restarted.
type largeFigures struct {
	DatabaseGB   float64 `json:"database_gb,omitempty"`
	ReplaceS     float64 `json:"replace_s,omitempty"`
	CleanStopMs  float64 `json:"clean_stop_ms,omitempty"`
	CleanStartMs float64 `json:"clean_start_ms,omitempty"`
	SnapshotS    float64 `json:"snapshot_s,omitempty"`
	DefragmentS  float64 `json:"defragment_s,omitempty"`
	HeldGB       float64 `json:"held_gb,omitempty"`
	FillS        float64 `json:"fill_s,omitempty"`
	ListS        float64 `json:"list_s,omitempty"`
	CompactS     float64 `json:"compact_s,omitempty"`
	CompactedGB  float64 `json:"compacted_gb,omitempty"`
}

func (f largeFigures) describe() string {
	if f.DatabaseGB == 0 {
		return ""
	}
	if f.HeldGB > 0 {
		return fmt.Sprintf("  %.2f GB in %.2f GB: filled in %.0f s, replaced in %.1f s, listed in %.1f s, compacted to %.2f GB in %.1f s",
			f.HeldGB, f.DatabaseGB, f.FillS, f.ReplaceS, f.ListS, f.CompactedGB, f.CompactS)
	}
	if f.SnapshotS == 0 {
		return fmt.Sprintf("  %.2f GB: replaced in %.1f s", f.DatabaseGB, f.ReplaceS)
	}
	return fmt.Sprintf("  %.1f GB: replaced in %.0f s, stopped in %.0f ms and started in %.0f ms, snapshot %.0f s, defragmentation %.0f s",
		f.DatabaseGB, f.ReplaceS, f.CleanStopMs, f.CleanStartMs, f.SnapshotS, f.DefragmentS)
}

// largeRun is one run of the large row. All its operations concern the follower st.away.
type largeRun struct {
	*stage

	keys int
}

func large(ctx context.Context, st *stage) error {
	l := largeRun{stage: st, keys: int(st.largeGB * 1e9 / largeStoredBytes)}
	return l.run(ctx, l.fill, l.maintain)
}

// run fills two members while the third is down, replaces and restarts that one, and then calls use.
func (l largeRun) run(ctx context.Context, fill, use call) error {
	status, err := l.nodes.ask(ctx, l.away)
	if err != nil {
		return err
	}
	if err := l.nodes.kill(ctx, l.away); err != nil {
		return err
	}
	if err := fill(ctx); err != nil {
		return fmt.Errorf("fill: %w", err)
	}
	if err := l.open(); err != nil {
		return err
	}
	if err := l.replace(ctx, status.GetHeader().GetMemberId()); err != nil {
		return fmt.Errorf("replace %s: %w", l.away, err)
	}
	if err := l.restart(ctx); err != nil {
		return fmt.Errorf("restart %s: %w", l.away, err)
	}
	if err := use(ctx); err != nil {
		return err
	}
	return l.shut()
}

func (l largeRun) fill(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	for client := range largeWriters {
		group.Go(func() error {
			kv, random := pb.NewKVClient(l.target.conn(client)), rand.New(rand.NewPCG(2, uint64(client)))
			for n := client * txnPuts; n < l.keys; n += largeWriters * txnPuts {
				txn := putsOf(n, min(n+txnPuts, l.keys), l.keys, nil)
				for _, op := range txn.GetSuccess() {
					op.GetRequestPut().Value = podLike(random)
				}
				if err := await(ctx, func() error { _, err := kv.Txn(ctx, txn); return err }); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return group.Wait()
}

// addAgain removes the member id and adds one with its peer URLs.
func (l largeRun) addAgain(ctx context.Context, id uint64, learner bool) error {
	cluster := pb.NewClusterClient(l.admin(l.nodes.but(l.away)[0]))
	list, err := cluster.MemberList(ctx, &pb.MemberListRequest{})
	if err != nil {
		return err
	}
	add := &pb.MemberAddRequest{IsLearner: learner}
	for _, m := range list.GetMembers() {
		if m.GetID() == id {
			add.PeerURLs = m.GetPeerURLs()
		}
	}
	if _, err := cluster.MemberRemove(ctx, &pb.MemberRemoveRequest{ID: id}); err != nil {
		return err
	}
	return await(ctx, func() error { _, err := cluster.MemberAdd(ctx, add); return err })
}

// replace removes the member id and adds it again with an empty data directory.
func (l largeRun) replace(ctx context.Context, id uint64) error {
	filled, err := l.nodes.ask(ctx, l.nodes.but(l.away)[0])
	if err != nil {
		return err
	}
	if err := l.addAgain(ctx, id, false); err != nil {
		return err
	}
	if err := l.nodes.reset(l.away); err != nil {
		return err
	}
	began := time.Now()
	if _, err := l.startUntilAnswer(ctx, l.away, keyAt(l.keys-1), largeTimeout); err != nil {
		return err
	}
	// A standalone member that lags gets that answer from the leader.
	err = awaitFor(ctx, largeTimeout, func() error {
		status, err := l.nodes.ask(ctx, l.away)
		if err == nil && status.GetRaftAppliedIndex() < filled.GetRaftAppliedIndex() {
			err = fmt.Errorf("it has applied %d entries of %d", status.GetRaftAppliedIndex(), filled.GetRaftAppliedIndex())
		}
		return err
	})
	l.large.ReplaceS = time.Since(began).Seconds()
	return err
}

// restart kills and starts the member several times, and then stops and starts it as often.
func (l largeRun) restart(ctx context.Context) error {
	_, start, err := l.restartAfter(ctx, l.nodes.kill)
	if err != nil {
		return err
	}
	peak, err := l.held(l.away)
	if err != nil {
		return err
	}
	held, err := l.idleMemory(ctx)
	if err != nil {
		return err
	}
	l.restarted = restarted{loadedBytes: held.residentBytes, start: time.Duration(start * float64(time.Millisecond)), peakBytes: peak.peakBytes}
	l.large.CleanStopMs, l.large.CleanStartMs, err = l.restartAfter(ctx, l.nodes.stop)
	return err
}

// restartAfter returns the median times of end and of the start that follows it, in milliseconds.
func (l largeRun) restartAfter(ctx context.Context, end func(context.Context, string) error) (endMs, startMs float64, err error) {
	var ends, starts []float64
	for range largeRestarts {
		began := time.Now()
		if err := end(ctx, l.away); err != nil {
			return 0, 0, err
		}
		ends = append(ends, milliseconds(time.Since(began)))
		took, err := l.startUntilAnswer(ctx, l.away, keyAt(l.keys-1), largeTimeout)
		if err != nil {
			return 0, 0, err
		}
		starts = append(starts, milliseconds(took))
	}
	return spreadOf(ends).median, spreadOf(starts).median, nil
}

// maintain saves a snapshot from the member and defragments it.
func (l largeRun) maintain(ctx context.Context) error {
	status, err := l.nodes.ask(ctx, l.away)
	if err != nil {
		return err
	}
	l.large.DatabaseGB = float64(status.GetDbSize()) / 1e9
	if err := pause(ctx, idleTime); err != nil { // lets the work that follows a start finish
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, largeTimeout)
	defer cancel()
	began, member := time.Now(), pb.NewMaintenanceClient(l.admin(l.away))
	if err := readSnapshot(ctx, member); err != nil {
		return fmt.Errorf("snapshot: %w", err)
	}
	l.large.SnapshotS, began = time.Since(began).Seconds(), time.Now()
	if _, err := member.Defragment(ctx, &pb.DefragmentRequest{}); err != nil {
		return fmt.Errorf("defragment: %w", err)
	}
	l.large.DefragmentS = time.Since(began).Seconds()
	return nil
}
