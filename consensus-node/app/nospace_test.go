package app

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/testutil"
)

const nospaceQuota = "--quota-backend-bytes=600000"

// exceedQuota writes keys that a compaction must scan first, then overwrites one key until the alarm is raised.
// It returns the last revision.
func (c *caller) exceedQuota() (revision int64) {
	c.t.Helper()
	for i := range 20 {
		require.Zero(c.t, c.put(fmt.Sprint("a", i), 1).GetCode())
	}
	for answer := c.put("k", 30_000); answer.GetCode() == 0; answer = c.put("k", 30_000) {
		revision = answer.GetRevision()
	}
	require.NotEmpty(c.t, c.alarms())
	return revision
}

// A client that retries while a compaction frees space must not raise the alarm again.
func TestNoAlarmWhileACompactionFreesSpace(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		dir := t.TempDir()
		n := runNode(t, testConfig(t, dir, nospaceQuota))
		c := newCaller(t, n.direct)
		revision := c.exceedQuota()
		require.NoError(t, n.disk.Store.Flush(t.Context()))
		n.stop()

		// With a lower quota not even the smallest write fits.
		n = runNode(t, testConfig(t, dir, "--quota-backend-bytes=300000", "--compaction-batch-limit=1",
			"--compaction-sleep-interval=1h"))
		c = newCaller(t, n.direct)
		require.True(t, n.space.Full())
		read[pb.CompactionResponse](t, c.one(consensusv1.Method_METHOD_COMPACT, &pb.CompactionRequest{Revision: revision}))
		require.False(t, n.space.Full(), "a follower raises its alarm for this")
		c.disarm(n.memberID)
		requireNoSpace(t, c.put("k", 30_000)) // after half of its timeout
		require.Empty(t, c.alarms())
		n.stop()

		n = runNode(t, testConfig(t, dir, "--quota-backend-bytes=300000"))
		c = newCaller(t, n.direct)
		require.Eventually(t, func() bool { return c.put("k", 30_000).GetCode() == 0 }, time.Minute, time.Millisecond)
		require.Empty(t, c.alarms())
		requireNoSpace(t, c.put("k", 400_000))
		require.NotEmpty(t, c.alarms(), "the compaction is finished, so it excuses nothing")
	})
}

// A write waits for a running compaction. It then succeeds, or raises the alarm if too little was freed.
func TestAWriteOverTheQuotaWaitsForTheCompaction(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		cfg := testConfig(t, t.TempDir(), nospaceQuota, "--compaction-batch-limit=1")
		longTimeout(cfg)
		n := runNode(t, cfg)
		c := newCaller(t, n.direct)
		read[pb.CompactionResponse](t, c.one(consensusv1.Method_METHOD_COMPACT, &pb.CompactionRequest{
			Revision: c.exceedQuota(),
		}))
		c.disarm(n.memberID)
		last := read[pb.PutResponse](t, c.put("k", 100_000)).GetHeader().GetRevision()

		read[pb.CompactionResponse](t, c.one(consensusv1.Method_METHOD_COMPACT, &pb.CompactionRequest{Revision: last}))
		requireNoSpace(t, c.put("k", 550_000))
		require.NotEmpty(t, c.alarms())
	})
}

// A member decides to clear its alarm just when a client raises the same one.
func TestTheClusterDoesNotClearAnAlarmThatAClientIsRaising(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		n := runNode(t, testConfig(t, t.TempDir(), nospaceQuota))
		c := newCaller(t, n.direct)
		c.exceedQuota()
		raise := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: n.memberID, Alarm: pb.AlarmType_NOSPACE}
		automatic := apply.AutomaticRequest(pb.AlarmRequest_DEACTIVATE, n.memberID)
		const method = consensusv1.Method_METHOD_ALARM
		answers := c.do(call(t, method, raise), call(t, method, automatic))
		require.Zero(t, answers[0].GetCode())
		require.NotZero(t, answers[1].GetCode())
		require.NotZero(t, c.one(method, automatic).GetCode(), "the client's request has been applied")
		require.Equal(t, []uint64{n.memberID}, c.alarms())
	})
}
