package robustness

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/need"
)

// TestPowerLoss cuts the power of all members at once, under writes and each activity that changes their files.
func TestPowerLoss(t *testing.T) {
	need.FullRun(t)
	t.Parallel()
	p := startPowered(t)
	for round := range *powerLossRoundsFlag {
		for _, activity := range []struct {
			name  string
			start func(*testing.T)
		}{
			{"writes", p.awaitWrites},
			{"a compaction", p.compact},
			{"a defragmentation", p.defragment},
			{"a snapshot transfer", p.sendSnapshot},
			{"a clean stop", p.terminate},
		} {
			acknowledged := p.losePower(t, activity.start)
			require.NoError(t, p.restart(t, acknowledged), "round %d, during %s", round, activity.name)
			t.Logf("round %d, during %s: every member has the %v writes of the clients", round, activity.name, acknowledged)
		}
	}
}

// The control shows that the volume really loses what was not synced.
func TestPowerLossWithoutFsyncLosesWrites(t *testing.T) {
	need.FullRun(t)
	t.Parallel()
	p := startPowered(t, "--unsafe-no-fsync")
	err := p.restart(t, p.losePower(t, p.awaitWrites))
	require.Error(t, err)
	t.Log(err)
}

const (
	powerWriters = 4
	// Each writer numbers its writes, and stores write n in its key n modulo powerKeys.
	powerKeys = 200
)

func powerKey(writer int, n int64) string { return fmt.Sprintf("%d/%d", writer, n%powerKeys) }

func powerValue(n int64) string { return strings.Repeat(fmt.Sprintf("%016d", n), 256) }

// powered is a cluster on one volume, with its clients.
type powered struct {
	*framework.Cluster
	volume loopVolume
	rng    *rand.Rand
	conns  map[string]*grpc.ClientConn
	// processes stay valid after a member has exited, which it does when its volume fails.
	processes map[string]*os.Process

	on           context.Context // ends with the next loss of power
	clients      sync.WaitGroup
	acknowledged [powerWriters]atomic.Int64
	revision     atomic.Int64 // of a recent write
}

func startPowered(t *testing.T, flags ...string) *powered {
	t.Helper()
	p := &powered{
		volume: newLoopVolume(t), rng: rand.New(rand.NewPCG(seed(t), 0)),
		conns: map[string]*grpc.ClientConn{}, processes: map[string]*os.Process{},
	}
	p.Cluster = framework.StandaloneCluster(t, framework.Options{
		Data: p.volume.dir, Args: append(flags, "--snapshot-count=20", "--snapshot-catchup-entries=5", "--compaction-batch-limit=20"),
	})
	for _, name := range p.Processes() {
		p.conns[name] = p.Conn(t, p.ClientURL(name))
	}
	return p
}

func (p *powered) findProcess(t *testing.T, name string) {
	t.Helper()
	var err error
	p.processes[name], err = os.FindProcess(p.PID(t, name))
	require.NoError(t, err)
}

// losePower starts the writers and the activity, and cuts the power up to 128 ms later. It returns how many writes
// of each writer had been acknowledged.
func (p *powered) losePower(t *testing.T, start func(*testing.T)) (acknowledged [powerWriters]int64) {
	t.Helper()
	for _, name := range p.Processes() {
		p.findProcess(t, name)
	}
	ctx, cancel := context.WithCancel(t.Context())
	p.on = ctx
	defer p.clients.Wait()
	defer cancel()
	for writer := range powerWriters {
		p.clients.Go(func() { p.write(ctx, writer) })
	}
	p.awaitWrites(t)
	start(t)
	time.Sleep(duration(p.rng, 0, time.Millisecond<<p.rng.IntN(8)))
	for writer := range acknowledged {
		acknowledged[writer] = p.acknowledged[writer].Load()
	}
	p.volume.cutPower(t)
	for name, process := range p.processes {
		_ = process.Kill() // it may have exited
		p.Wait(t, name)
	}
	// A write that was acknowledged during the cut may be lost, so the writers repeat it after the restart.
	cancel()
	p.clients.Wait()
	for writer, count := range acknowledged {
		p.acknowledged[writer].Store(count)
	}
	p.volume.remount(t)
	return acknowledged
}

func (p *powered) write(ctx context.Context, writer int) {
	for ctx.Err() == nil {
		n := p.acknowledged[writer].Load()
		request := &pb.PutRequest{Key: []byte(powerKey(writer, n)), Value: []byte(powerValue(n))}
		if response, err := pb.NewKVClient(p.conns["s1"]).Put(ctx, request, grpc.WaitForReady(true)); err == nil {
			p.revision.Store(response.GetHeader().GetRevision())
			p.acknowledged[writer].Add(1)
		}
	}
}

func (p *powered) awaitWrites(t *testing.T) {
	t.Helper()
	want := p.acknowledged[0].Load() + 50
	require.Eventually(t, func() bool { return p.acknowledged[0].Load() >= want }, recoverTimeout, pollPause)
}

func (p *powered) compact(t *testing.T) {
	t.Helper()
	_, err := pb.NewKVClient(p.conns["s1"]).Compact(p.on, &pb.CompactionRequest{Revision: p.revision.Load()})
	require.NoError(t, err)
}

func (p *powered) defragment(t *testing.T) {
	t.Helper()
	for _, conn := range p.conns {
		p.clients.Go(func() {
			for p.on.Err() == nil {
				_, _ = pb.NewMaintenanceClient(conn).Defragment(p.on, &pb.DefragmentRequest{}, grpc.WaitForReady(true)) // the last one fails
			}
		})
	}
	require.True(t, p.awaitCopy("s2", recoverTimeout), "no defragmentation began")
}

// sendSnapshot keeps a member down until the log no longer has what it needs.
func (p *powered) sendSnapshot(t *testing.T) {
	t.Helper()
	for attempt := range 8 {
		p.Kill(t, "s3", syscall.SIGKILL)
		for range 4 + 4*attempt {
			p.awaitWrites(t)
		}
		p.Launch(t, "s3")
		if p.findProcess(t, "s3"); p.awaitCopy("s3", time.Duration(2+attempt)*time.Second) {
			return
		}
	}
	t.Fatal("the member never received a snapshot")
}

// awaitCopy reports whether a member starts to write a second database file within the timeout.
func (p *powered) awaitCopy(name string, timeout time.Duration) bool {
	for deadline := time.Now().Add(timeout); time.Now().Before(deadline); time.Sleep(time.Millisecond) {
		if files, _ := os.ReadDir(filepath.Join(p.Data, name, "member", "snap")); len(files) > 1 {
			return true
		}
	}
	return false
}

func (p *powered) terminate(t *testing.T) {
	t.Helper()
	for _, name := range p.Processes() {
		p.Kill(t, name, syscall.SIGTERM)
	}
	if p.rng.IntN(2) == 0 { // the others are then near the end of theirs
		p.Wait(t, pick(p.rng, p.Processes()))
	}
}

// restart starts all members, and returns an error if one exits or lacks an acknowledged write.
func (p *powered) restart(t *testing.T, acknowledged [powerWriters]int64) error {
	t.Helper()
	for _, name := range p.Processes() {
		p.Launch(t, name)
	}
	for _, name := range p.Processes() {
		stored, err := p.readAll(t, name)
		if err != nil {
			return err
		}
		for writer, count := range acknowledged {
			for n := max(0, count-powerKeys); n < count; n++ {
				if got := stored[powerKey(writer, n)]; got != powerValue(n) && got != powerValue(n+powerKeys) {
					return fmt.Errorf("%s lost write %d of client %d, and has %.16q", name, n, writer, got)
				}
			}
		}
	}
	return nil
}

// readAll returns the member's own data, or an error if any member has exited.
func (p *powered) readAll(t *testing.T, name string) (map[string]string, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), recoverTimeout)
	defer cancel()
	for ; slices.Equal(p.Running(), p.Processes()); time.Sleep(pollPause) {
		require.NoError(t, ctx.Err(), "%s does not answer", name)
		members, _ := pb.NewClusterClient(p.conns[name]).MemberList(ctx, &pb.MemberListRequest{})
		response, _ := pb.NewKVClient(p.conns[name]).Range(ctx, &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
		answered := func(m *pb.Member) bool { return m.GetName() == name && m.GetID() == response.GetHeader().GetMemberId() }
		if slices.ContainsFunc(members.GetMembers(), answered) { // another member answers for one that lags
			stored := map[string]string{}
			for _, kv := range response.GetKvs() {
				stored[string(kv.GetKey())] = string(kv.GetValue())
			}
			return stored, nil
		}
	}
	return nil, fmt.Errorf("only %v are running", p.Running())
}
