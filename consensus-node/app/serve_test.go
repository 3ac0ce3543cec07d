package app

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/network/inprocess"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// historyOf reads a whole history and checks that its intervals are contiguous.
func historyOf(t *testing.T, client consensusv1.ConsensusClient, request *consensusv1.HistoryRequest) ([]*feedv1.Message, error) {
	t.Helper()
	stream, err := client.History(t.Context(), request)
	require.NoError(t, err)
	var messages []*feedv1.Message
	position := request.GetAfterRevision()
	for {
		message, err := stream.Recv()
		if err != nil {
			if errors.Is(err, io.EOF) {
				err = nil
			}
			return messages, err
		}
		require.Equal(t, position, message.GetPreviousRevision())
		require.Greater(t, message.GetLastRevision(), position)
		require.GreaterOrEqual(t, message.GetHeadRevision(), message.GetLastRevision())
		position = message.GetLastRevision()
		messages = append(messages, message)
	}
}

func revisionsOf(messages []*feedv1.Message) (list []int64) {
	for _, message := range messages {
		for _, revision := range message.GetRevisions() {
			list = append(list, revision.GetRevision())
		}
	}
	return list
}

// History joins store and memory without a seam, covers what does not match, and never leaves a compacted deletion out silently.
func TestHistoryAtItsBoundaries(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		dir := t.TempDir()
		node := runNode(t, testConfig(t, dir))
		c := newCaller(t, node.direct)
		write := func(key string) {
			t.Helper()
			read[pb.PutResponse](t, c.do(call(t, consensusv1.Method_METHOD_PUT, &pb.PutRequest{Key: []byte(key)}))[0])
		}
		write("a") // 2
		write("b") // 3
		deletion := &pb.DeleteRangeRequest{Key: []byte("a")}
		read[pb.DeleteRangeResponse](t, c.one(consensusv1.Method_METHOD_DELETE_RANGE, deletion)) // 4
		node.stop()

		node = runNode(t, testConfig(t, dir)) // the memory begins after 4
		c = newCaller(t, node.direct)
		client := consensusv1.NewConsensusClient(node.direct)
		write("a") // 5
		write("b") // 6
		messages, err := historyOf(t, client, &consensusv1.HistoryRequest{MessageBytesMax: 1})
		require.NoError(t, err)
		require.Equal(t, []int64{2, 3, 4, 5, 6}, revisionsOf(messages))
		messages, err = historyOf(t, client, &consensusv1.HistoryRequest{AfterRevision: 2, UpToRevision: 5})
		require.NoError(t, err)
		require.Equal(t, []int64{3, 4, 5}, revisionsOf(messages))
		messages, err = historyOf(t, client, &consensusv1.HistoryRequest{
			AfterRevision: 1, Ranges: []*consensusv1.KeyRange{{Key: []byte("none")}},
		})
		require.NoError(t, err)
		require.Empty(t, revisionsOf(messages))
		require.EqualValues(t, 6, messages[len(messages)-1].GetLastRevision(), "the intervals cover what does not match")
		messages, err = historyOf(t, client, &consensusv1.HistoryRequest{AfterRevision: 6})
		require.NoError(t, err)
		require.Empty(t, messages)

		// The compact revision itself is kept, also if it is a deletion; from below it the follower must hear that
		// it is gone.
		read[pb.CompactionResponse](t, c.one(consensusv1.Method_METHOD_COMPACT, &pb.CompactionRequest{
			Revision: 4, Physical: true,
		}))
		messages, err = historyOf(t, client, &consensusv1.HistoryRequest{AfterRevision: 3})
		require.NoError(t, err)
		require.Equal(t, []int64{4, 5, 6}, revisionsOf(messages))
		_, err = historyOf(t, client, &consensusv1.HistoryRequest{AfterRevision: 2})
		require.Equal(t, codes.OutOfRange, status.Code(err))
		require.ErrorContains(t, err, "required revision has been compacted")
		messages, err = historyOf(t, client, &consensusv1.HistoryRequest{AfterRevision: 4})
		require.NoError(t, err)
		require.Equal(t, []int64{5, 6}, revisionsOf(messages))

		// Beyond what is applied it waits, as long as the caller does.
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		ahead, err := client.History(ctx, &consensusv1.HistoryRequest{AfterRevision: 6, UpToRevision: 1000})
		require.NoError(t, err)
		_, err = ahead.Recv()
		require.Error(t, err)

		// A heartbeat says the new compact revision, although nothing was written since.
		feed, err := client.Feed(t.Context(), &consensusv1.FeedRequest{})
		require.NoError(t, err)
		first, err := feed.Recv()
		require.NoError(t, err)
		require.EqualValues(t, 4, first.GetCompactRevision())
	})
}

// Compacted history is served while it is still in memory, so that a compaction just after a lost
// message does not end a healthy watch.
func TestHistoryOfWhatWasJustCompacted(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		node := runNode(t, testConfig(t, t.TempDir()))
		c := newCaller(t, node.direct)
		for _, key := range []string{"a", "b", "a", "b"} { // 2 to 5
			read[pb.PutResponse](t, c.do(call(t, consensusv1.Method_METHOD_PUT, &pb.PutRequest{Key: []byte(key)}))[0])
		}
		read[pb.CompactionResponse](t, c.one(consensusv1.Method_METHOD_COMPACT, &pb.CompactionRequest{
			Revision: 5, Physical: true,
		}))
		client := consensusv1.NewConsensusClient(node.direct)
		messages, err := historyOf(t, client, &consensusv1.HistoryRequest{AfterRevision: 1})
		require.NoError(t, err)
		require.Equal(t, []int64{2, 3, 4, 5}, revisionsOf(messages))
		messages, err = historyOf(t, client, &consensusv1.HistoryRequest{
			AfterRevision: 1, Ranges: []*consensusv1.KeyRange{{Key: []byte("a")}},
		})
		require.NoError(t, err)
		require.Equal(t, []int64{2, 4}, revisionsOf(messages))
	})
}

// A deletion may change more than a message can carry: it comes in parts, from memory and from the store.
func TestHistoryOfALongRevision(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		dir := t.TempDir()
		node := runNode(t, testConfig(t, dir))
		c := newCaller(t, node.direct)
		const keys, keyBytes, messageBytes = 20, 1000, 5000
		for i := range keys { // 2 to 21
			key := fmt.Appendf(nil, "%0*d", keyBytes, i)
			read[pb.PutResponse](t, c.do(call(t, consensusv1.Method_METHOD_PUT, &pb.PutRequest{Key: key}))[0])
		}
		remove := &pb.DeleteRangeRequest{Key: []byte("0"), RangeEnd: []byte("1")}
		read[pb.DeleteRangeResponse](t, c.do(call(t, consensusv1.Method_METHOD_DELETE_RANGE, remove))[0])
		for range 2 {
			stream, err := consensusv1.NewConsensusClient(node.direct).History(t.Context(), &consensusv1.HistoryRequest{
				AfterRevision: keys + 1, MessageBytesMax: messageBytes,
			})
			require.NoError(t, err)
			received := 0
			for part := uint32(1); received < keys; part++ {
				message, err := stream.Recv()
				require.NoError(t, err)
				require.Less(t, message.SizeVT(), messageBytes+200)
				require.Equal(t, part, message.GetPart())
				require.Equal(t, []int64{keys + 1, keys + 2}, []int64{message.GetPreviousRevision(), message.GetLastRevision()})
				require.Len(t, message.GetRevisions(), 1)
				for _, e := range message.GetRevisions()[0].GetEvents() {
					require.Equal(t, fmt.Sprintf("%0*d", keyBytes, received), string(e.GetKey()))
					received++
				}
				require.Equal(t, received == keys, message.GetPart() == message.GetParts())
			}
			_, err = stream.Recv()
			require.ErrorIs(t, err, io.EOF)
			node.stop()
			node = runNode(t, testConfig(t, dir)) // its memory is empty
		}
	})
}

// Every call of a batch gets one answer: local reads, reads that wait, and calls that are refused.
func TestEveryCallOfABatchIsAnswered(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		node := runNode(t, testConfig(t, t.TempDir()))
		c := newCaller(t, node.direct)
		get := func(serializable bool, minRevision int64, timeoutMs uint32) *consensusv1.Call {
			r := call(t, consensusv1.Method_METHOD_RANGE, &pb.RangeRequest{Key: []byte("k"), Serializable: serializable})
			r.MinRevision, r.TimeoutMs = minRevision, timeoutMs
			return r
		}
		all := call(t, consensusv1.Method_METHOD_RANGE, &pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("z")})
		answers := c.do(
			get(true, 0, 0), get(true, 2, 0), get(true, 100, 20), get(false, 0, 0), all,
			call(t, consensusv1.Method_METHOD_PUT, &pb.PutRequest{Key: []byte("k")}),
			call(t, consensusv1.Method_METHOD_STATUS, &pb.StatusRequest{}),
			call(t, consensusv1.Method_METHOD_HASH_KV, &pb.HashKVRequest{}),
			call(t, consensusv1.Method_METHOD_MOVE_LEADER, &pb.MoveLeaderRequest{TargetID: 5}),
			call(t, consensusv1.Method_METHOD_LEASE_REVOKE, &pb.LeaseRevokeRequest{ID: 5}),
			call(t, consensusv1.Method_METHOD_ALARM, &pb.AlarmRequest{}),
			call(t, consensusv1.Method_METHOD_MEMBER_LIST, &pb.MemberListRequest{Linearizable: true}),
			&consensusv1.Call{Method: consensusv1.Method_METHOD_LEASE_REVOKE, Request: make([]byte, 2<<20)},
			&consensusv1.Call{Method: 1000},
		)
		for i, answer := range answers {
			require.NotNil(t, answer, i)
		}
		require.Equal(t, "etcdserver: request timed out", answers[2].GetMessage())
		require.Equal(t, "etcdserver: bad leader transferee", answers[8].GetMessage())
		require.Equal(t, "etcdserver: requested lease not found", answers[9].GetMessage())
		require.NotZero(t, read[pb.AlarmResponse](t, answers[10]).GetHeader().GetRevision())
		require.Zero(t, read[pb.MemberListResponse](t, answers[11]).GetHeader().GetRevision())
		require.NotZero(t, answers[12].GetCode())
		require.Equal(t, codes.Unimplemented, codes.Code(answers[13].GetCode()))
	})
}

// The member's own services answer as etcd's do.
func TestMemberServices(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		node := runNode(t, testConfig(t, t.TempDir()))
		conn := inprocess.New("admin")
		defer conn.Close()
		node.RegisterAdmin(conn)
		put, err := pb.NewKVClient(conn).Put(t.Context(), &pb.PutRequest{Key: []byte("k"), Value: []byte("v")})
		require.NoError(t, err)
		got, err := pb.NewKVClient(conn).Range(t.Context(), &pb.RangeRequest{Key: []byte("k")})
		require.NoError(t, err)
		require.Equal(t, put.GetHeader().GetRevision(), got.GetKvs()[0].GetModRevision())
		require.Equal(t, put.GetHeader(), got.GetHeader())
		moved, err := pb.NewMaintenanceClient(conn).MoveLeader(t.Context(), &pb.MoveLeaderRequest{TargetID: node.memberID})
		require.NoError(t, err)
		require.Nil(t, moved.GetHeader(), "as etcd's")
		_, err = pb.NewKVClient(conn).Put(t.Context(), &pb.PutRequest{})
		require.ErrorContains(t, err, "etcdserver: key is not provided")
	})
}

// A stream that ends while calls are in flight leaves nothing behind that keeps the node from closing.
func TestAStreamEndsWithCallsInFlight(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		cfg := testConfig(t, t.TempDir())
		longTimeout(cfg)
		node := runNode(t, cfg)
		ctx, cancel := context.WithCancel(t.Context())
		stream, err := consensusv1.NewConsensusClient(node.direct).Calls(ctx)
		require.NoError(t, err)
		waits := call(t, consensusv1.Method_METHOD_RANGE, &pb.RangeRequest{Key: []byte("k"), Serializable: true})
		waits.MinRevision = 1 << 30
		batch := &consensusv1.CallBatch{Hello: &consensusv1.Hello{Version: 1}}
		for id := range uint64(100) {
			batch.Calls = append(batch.Calls, &consensusv1.Call{
				Id: id, Method: waits.GetMethod(), Request: waits.GetRequest(), MinRevision: waits.GetMinRevision(),
			})
		}
		require.NoError(t, stream.Send(batch))
		_, err = stream.Recv()
		require.NoError(t, err)
		cancel()
		began := time.Now()
		node.stop()
		require.Less(t, time.Since(began), cfg.requestTimeout-datadir.CloseTimeout, "the calls are waited for")
	})
}
