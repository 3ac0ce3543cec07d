package app

import (
	"bytes"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/consensus-node/internal/background"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/network/inprocess"
	"github.com/holdfastdb/holdfast/services/testutil"
)

func TestNoHistoryComesFromAnUncheckedOrDamagedDatabase(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		n, err := Open(damagedWhileStopped(t), discarding())
		require.NoError(t, err)
		defer func() { require.NoError(t, n.Close()) }()
		conn := inprocess.New(Program)
		defer conn.Close()
		n.RegisterConsensus(conn)
		client := consensusv1.NewConsensusClient(conn)
		refused := func(want codes.Code) {
			for _, ranges := range [][]*consensusv1.KeyRange{nil, {{Key: []byte("k3")}}} {
				messages, err := historyOf(t, client, &consensusv1.HistoryRequest{AfterRevision: 1, Ranges: ranges})
				require.Equal(t, want, status.Code(err), "%v", err)
				require.Empty(t, messages)
			}
		}
		refused(codes.Unavailable)
		require.NoError(t, background.VerifySkipped(t.Context(), n.disk.Store, n.log))
		refused(codes.DataLoss)
	})
}

// A backup that catches up watches all keys from a past revision.
func TestASmallDatabaseIsCheckedBeforeTheHistoryOfAllKeys(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		cfg := testConfig(t, t.TempDir())
		node := runNode(t, cfg)
		value := append([]byte("balance=1000"), make([]byte, 5000)...) // in pages that later commits do not move
		newCaller(t, node.direct).do(call(t, consensusv1.Method_METHOD_PUT, &pb.PutRequest{Key: []byte("k"), Value: value}))
		node.stop()
		node = runNode(t, cfg)
		client := consensusv1.NewConsensusClient(node.direct)
		request := &consensusv1.HistoryRequest{
			AfterRevision: 1, Ranges: []*consensusv1.KeyRange{{Key: []byte{0}, RangeEnd: []byte{0}}},
		}
		messages, err := historyOf(t, client, request)
		require.NoError(t, err)
		require.Equal(t, []int64{2}, revisionsOf(messages))

		data, err := os.ReadFile(cfg.dir().DatabasePath())
		require.NoError(t, err)
		file, err := os.OpenFile(cfg.dir().DatabasePath(), os.O_WRONLY, 0)
		require.NoError(t, err)
		defer file.Close()
		for at := bytes.LastIndex(data, []byte("balance=")); at >= 0; at = bytes.LastIndex(data[:at], []byte("balance=")) {
			_, err = file.WriteAt([]byte("balance=9"), int64(at))
			require.NoError(t, err)
		}
		messages, err = historyOf(t, client, request)
		require.Equal(t, codes.DataLoss, status.Code(err), "%v", err)
		require.Empty(t, messages)
	})
}
