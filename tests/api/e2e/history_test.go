package e2e

import (
	"context"
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	historyv1 "github.com/holdfastdb/holdfast/proto/holdfast/history/v1"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

// historian calls the History service at one endpoint, and retries until it answers.
type historian struct {
	t *testing.T
	historyv1.HistoryClient
}

func historianAt(t *testing.T, c *framework.Cluster, endpoint string) historian {
	t.Helper()
	return historian{t, historyv1.NewHistoryClient(c.Conn(t, endpoint))}
}

func (h historian) list(request *historyv1.ListChangesRequest) (page *historyv1.ListChangesResponse) {
	h.t.Helper()
	harness.Await(h.t, func(ctx context.Context) (err error) {
		page, err = h.ListChanges(ctx, request)
		return err
	})
	return page
}

func (h historian) timeOf(revision int64) *historyv1.Time {
	h.t.Helper()
	return h.list(&historyv1.ListChangesRequest{Key: []byte{0}, RangeEnd: []byte{0}, MaxRevision: revision, Limit: 1}).GetChanges()[0].GetTime()
}

func (h historian) ago(d time.Duration) (at *historyv1.ResolveTimeResponse) {
	h.t.Helper()
	harness.Await(h.t, func(ctx context.Context) (err error) {
		at, err = h.ResolveTime(ctx, &historyv1.ResolveTimeRequest{Time: &historyv1.ResolveTimeRequest_AgoMs{AgoMs: d.Milliseconds()}})
		return err
	})
	return at
}

// requireTimes checks that each revision has its time, and that a time just after it leads back to it.
func (h historian) requireTimes(written map[int64]time.Time) {
	h.t.Helper()
	for revision, when := range written {
		got := h.timeOf(revision)
		require.False(h.t, got.GetUncertain(), "revision %d: %v", revision, got)
		require.WithinDuration(h.t, when, time.UnixMilli(got.GetUnixMs()), time.Second)
		at := h.ago(time.Since(when) - time.Second)
		require.Equal(h.t, []any{revision, false}, []any{at.GetRevision(), at.GetUncertain()})
	}
}

// putAndWait writes a key through an endpoint, adds the time to written, and lets a few seconds pass.
func putAndWait(t *testing.T, c *framework.Cluster, endpoint string, written map[int64]time.Time) (revision int64) {
	t.Helper()
	client := c.ClientAt(t, endpoint)
	harness.Await(t, func(ctx context.Context) error { _, err := client.Get(ctx, "key"); return err })
	put, err := client.Put(t.Context(), "key", "value")
	require.NoError(t, err)
	written[put.Header.Revision] = time.Now()
	time.Sleep(3 * time.Second)
	return put.Header.Revision
}

func TestListChanges(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.Split(t, framework.Options{})
		client, h := c.Client(t), historianAt(t, c, c.Endpoints()[0])
		for _, ops := range [][]clientv3.Op{
			{clientv3.OpPut("/app/a", "1")},
			{clientv3.OpPut("/app/a", "22"), clientv3.OpPut("/app/b/1", "333"), clientv3.OpPut("/app/b/2", ""), clientv3.OpPut("/other", "4444")},
			{clientv3.OpPut("/other", "")},
			{clientv3.OpDelete("/app/b/", clientv3.WithPrefix())},
		} {
			_, err := client.Txn(t.Context()).Then(ops...).Commit()
			require.NoError(t, err)
		}
		list := func(request *historyv1.ListChangesRequest) (lines []string) {
			page := h.list(request)
			for _, c := range page.GetChanges() {
				lines = append(lines, fmt.Sprintf("%d %s +%d ~%d -%d %dB", c.GetRevision(), c.GetKey(), c.GetCreated(), c.GetUpdated(), c.GetDeleted(), c.GetValueBytes()))
			}
			return append(lines, fmt.Sprintf("next %d, compacted %d, at %d", page.GetNextRevision(), page.GetCompactRevision(), page.GetRevision()))
		}
		key, end := []byte("/app/"), []byte("/app0")
		require.Equal(t, []string{"5 /app/b/ +0 ~0 -2 0B", "3 /app/ +2 ~1 -0 5B", "next 2, compacted 0, at 5"},
			list(&historyv1.ListChangesRequest{Key: key, RangeEnd: end, Limit: 2}))
		require.Equal(t, []string{"2 /app/a +1 ~0 -0 1B", "next 0, compacted 0, at 5"},
			list(&historyv1.ListChangesRequest{Key: key, RangeEnd: end, MaxRevision: 2}))
		_, err := client.Compact(t.Context(), 3)
		require.NoError(t, err)
		require.Equal(t, []string{"5 /app/b/1 +0 ~0 -1 0B", "next 0, compacted 3, at 5"}, list(&historyv1.ListChangesRequest{Key: []byte("/app/b/1")}))
		early := h.ago(time.Hour)
		require.Less(t, early.GetMaxRevision(), early.GetCompactRevision())

		_, err = h.ListChanges(t.Context(), &historyv1.ListChangesRequest{})
		require.ErrorIs(t, err, rpctypes.ErrGRPCEmptyKey)
		_, err = h.ListChanges(t.Context(), &historyv1.ListChangesRequest{Key: key, MaxRevision: 6})
		require.ErrorIs(t, err, rpctypes.ErrGRPCFutureRev)
		_, err = h.ListChanges(t.Context(), &historyv1.ListChangesRequest{Key: key, Limit: -1})
		require.Equal(t, codes.InvalidArgument, status.Code(err))
		_, err = h.ResolveTime(t.Context(), &historyv1.ResolveTimeRequest{})
		require.Equal(t, codes.InvalidArgument, status.Code(err))
	})
}

func TestTimesSurviveFailures(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.StandaloneCluster(t, framework.Options{Args: []string{"--snapshot-count=10", "--snapshot-catchup-entries=5"}})
		leader, followers := harness.Leader(t, c)
		written := map[int64]time.Time{}
		putAndWait(t, c, c.ClientURL(leader), written)

		c.Kill(t, leader, syscall.SIGKILL)
		c.Wait(t, leader)
		client := c.ClientAt(t, c.ClientURL(followers[0]))
		putAndWait(t, c, c.ClientURL(followers[0]), written)
		missed, err := client.Status(t.Context(), c.ClientURL(followers[0]))
		require.NoError(t, err)
		for range 50 {
			_, err := client.Put(t.Context(), "filler", "")
			require.NoError(t, err)
		}
		putAndWait(t, c, c.ClientURL(followers[0]), written)
		for _, name := range followers {
			require.Eventually(t, func() bool {
				return harness.Metric(t, c, name, "holdfast_raft_log_begins_index") > float64(missed.RaftIndex)
			}, time.Minute, time.Second, "%s keeps the entries that the old leader lacks", name)
		}
		c.Start(t, leader)
		historianAt(t, c, c.ClientURL(leader)).requireTimes(written)
		harness.AwaitMetrics(t, c, leader, `etcd_network_snapshot_receive_success\{.*\} [1-9]`)

		putAndWait(t, c, c.ClientURL(leader), written) // only the log has it at the kill
		for _, name := range c.Processes() {
			c.Kill(t, name, syscall.SIGKILL)
			c.Wait(t, name)
		}
		time.Sleep(time.Hour)
		c.StartAll(t, c.Processes()...)
		for _, name := range c.Processes() {
			historianAt(t, c, c.ClientURL(name)).requireTimes(written)
		}
	})
}

func TestTimesOfWrongClocksAreUncertain(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := framework.StandaloneCluster(t, framework.Options{})
		first, followers := harness.Leader(t, c)
		h, written := historianAt(t, c, c.ClientURL(first)), map[int64]time.Time{}
		before := putAndWait(t, c, c.ClientURL(first), written)

		world.Current().Machine(followers[0]).SetClock(time.Hour)
		harness.MoveLeader(t, c, followers[0])
		skewed := putAndWait(t, c, c.ClientURL(first), map[int64]time.Time{})
		harness.MoveLeader(t, c, first)
		putAndWait(t, c, c.ClientURL(first), written)
		got := h.timeOf(skewed)
		require.True(t, got.GetUncertain())
		require.InDelta(t, time.Hour.Milliseconds(), got.GetLatestUnixMs()-got.GetEarliestUnixMs(), 1000)
		require.False(t, h.timeOf(before).GetUncertain())
		at := h.ago(time.Since(time.UnixMilli(got.GetEarliestUnixMs())) - time.Second)
		require.Equal(t, []any{before, skewed, true}, []any{at.GetRevision(), at.GetMaxRevision(), at.GetUncertain()})

		world.Current().Machine(first).SetClock(20 * time.Minute) // while the cluster is idle
		require.True(t, h.timeOf(before).GetUncertain())
		require.True(t, h.ago(10*time.Minute).GetUncertain())
		world.Current().Machine(first).SetClock(0)
		h.requireTimes(written)
	})
}
