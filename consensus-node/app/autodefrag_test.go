package app

import (
	"math"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/testutil"
)

func TestTheAlarmStaysWhileACauseRemains(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		cfg := testConfig(t, t.TempDir(), "--quota-backend-bytes=600000")
		var free atomic.Int64
		free.Store(math.MaxInt64)
		cfg.diskFree = func() (int64, error) { return free.Load(), nil }
		n := runNode(t, cfg)
		c := newCaller(t, n.direct)
		for i := 0; c.put("k", 30_000).GetCode() == 0; i++ {
			require.Less(t, i, 30)
			require.NoError(t, n.disk.Store.Flush(t.Context())) // so that no estimate of pending writes counts
		}
		require.False(t, n.alarms.Member.HasRoom(), "the database is at its quota")

		free.Store(8 << 20)
		await(t, "the disk is low on space", func() bool { return n.raft.Fault() != nil })
		deleted := read[pb.DeleteRangeResponse](t, c.one(consensusv1.Method_METHOD_DELETE_RANGE,
			&pb.DeleteRangeRequest{Key: []byte("k")}))
		read[pb.CompactionResponse](t, c.one(consensusv1.Method_METHOD_COMPACT, &pb.CompactionRequest{
			Revision: deleted.GetHeader().GetRevision(), Physical: true,
		}))
		await(t, "the quota has space", func() bool {
			return n.space.Usage().Recovered(n.space.QuotaBytes, int64(cfg.RequestBytesMax))
		})
		require.False(t, n.alarms.Member.HasRoom(), "the disk is still low on space")
		require.Equal(t, []uint64{n.memberID}, c.alarms())

		free.Store(math.MaxInt64)
		await(t, "the alarm is cleared", func() bool { return n.alarms.Cleared() > 0 })
		require.Empty(t, c.alarms())
		await(t, "writes resume", func() bool { return c.put("k", 30_000).GetCode() == 0 })
	})
}

func TestAutoDefragFlags(t *testing.T) {
	require.Empty(t, (&Node{cfg: testConfig(t, t.TempDir())}).autoDefragParts(), "it is off by default")
	for _, arg := range []string{
		"--auto-defrag-free-percent=0", "--auto-defrag-free-percent=100", "--auto-defrag-free-bytes=-1", "--auto-defrag-delay=-1s",
	} {
		cfg, set := NewConfig(), config.NewSet(Program)
		cfg.DeclareMember(set)
		_, err := set.Parse(config.Source{Args: []string{"--auto-defrag", "--data-dir=" + t.TempDir(), arg}})
		require.NoError(t, err)
		flag, value, _ := strings.Cut(arg, "=")
		require.ErrorContains(t, cfg.Finish(), flag+" is "+value)
	}
}
