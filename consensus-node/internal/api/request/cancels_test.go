package request

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/authorize"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/maintenance"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node/outbox"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node/propose"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/memory"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// leaving is a database whose reader loses its client when it has given so many values.
type leaving struct {
	node.Reader
	left  int
	leave context.CancelFunc
}

func (l *leaving) next() {
	if l.left--; l.left == 0 {
		l.leave()
	}
}

func (*leaving) Expand(dst, row []byte) ([]byte, error) { return append(dst, row...), nil }

func (l *leaving) Row(mvcc.Revision) ([]byte, error) {
	l.next()
	return proto.Marshal(&mvccpb.KeyValue{Key: []byte("k")})
}

type unobserved struct{ backend.Observer }

func (unobserved) Ranged(bool, time.Duration) {}
func (unobserved) Ops(mvcc.Ops)               {}

// readKeys runs a read of keys as a short or a long one.
func readKeys(ctx context.Context, d *Dispatcher, view *node.View, k keyRead, long bool) (err error) {
	var turn *pacedRead
	if long {
		if turn, err = newScheduler(nil, 2, nil).Begin(ctx, memory.Claim{}); err != nil {
			return err
		}
		defer turn.End()
	}
	_, err = d.encodeKeys(ctx, view, k, turn, 0, nil)
	return err
}

// A read of many keys goes no further when its client has gone, not even if it has found all values and only copies them into the answer.
func TestLongReadsEndWithTheirClients(t *testing.T) {
	const keys = 10
	state := mvcc.New()
	for i := range keys {
		_, _, err := state.Put(&pb.PutRequest{Key: fmt.Appendf(nil, "k%d", i)}, mvcc.Env{})
		require.NoError(t, err)
	}
	d := newDispatcher(backend.Backend{Raft: &raftnode.Node{}, Observer: unobserved{}})
	request := &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}
	sorted := &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), SortTarget: pb.RangeRequest_VALUE}
	txn := &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: request}}}}
	for name, tc := range map[string]struct {
		read  keyRead
		after int
	}{
		"range":          {keyRead{one: request}, 3},
		"copying":        {keyRead{one: request}, keys},
		"sorting":        {keyRead{one: sorted}, 3},
		"transaction":    {keyRead{txn: txn}, 3},
		"copying in one": {keyRead{txn: txn}, keys},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, leave := context.WithCancel(t.Context())
			defer leave()
			values := &leaving{left: tc.after, leave: leave}
			err := readKeys(ctx, d, &node.View{View: &apply.View{KV: state.View()}, Values: values}, tc.read, true)
			require.ErrorIs(t, err, context.Canceled)
			require.Zero(t, values.left)
		})
	}
	err := readKeys(t.Context(), d, &node.View{View: &apply.View{KV: state.View()}, Values: &leaving{}}, keyRead{one: request}, false)
	require.NoError(t, err, "the next read is another's")
}

// A long read ends when its caller does not wait any longer, and nothing of it stays behind once it is answered.
func TestLongReadsEndWithTheirTime(t *testing.T) {
	var long Cancels
	answers := 0
	a := &arrival{ctx: t.Context(), reply: func(*consensusv1.Call, *consensusv1.Answer) { answers++ }}
	a.dispatcher = newDispatcher(backend.Backend{})
	r := long.begin(7, read{arrival: a, call: &consensusv1.Call{TimeoutMs: 1}})
	other := long.begin(8, read{arrival: a, call: &consensusv1.Call{}})
	<-r.ctx.Done()
	require.ErrorIs(t, r.ctx.Err(), context.DeadlineExceeded)
	require.NoError(t, other.ctx.Err())
	r.answer(r.call, nil)
	other.answer(other.call, nil)
	require.ErrorIs(t, other.ctx.Err(), context.Canceled)
	require.Equal(t, 2, answers)
	require.Empty(t, long.cancels)
}

// large is a database of large values.
type large struct{ node.Reader }

func (large) Expand(dst, row []byte) ([]byte, error) { return append(dst, row...), nil }

func (large) Row(mvcc.Revision) ([]byte, error) {
	return proto.Marshal(&mvccpb.KeyValue{Value: bytes.Repeat([]byte("v"), manyBytes)})
}

// Keys may become many while a read waits for its view, and few may have large values.
func TestShortReadsFindThatTheyAreLong(t *testing.T) {
	state := mvcc.New()
	for i := range byte(manyKeys) {
		_, _, err := state.Put(&pb.PutRequest{Key: []byte{'a' + i}}, mvcc.Env{})
		require.NoError(t, err)
	}
	d := newDispatcher(backend.Backend{Raft: &raftnode.Node{}, Observer: unobserved{}})
	upTo := func(end string) keyRead {
		return keyRead{one: &pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte(end)}}
	}
	compare := &pb.Compare{Key: []byte("a"), RangeEnd: []byte("c"), Target: pb.Compare_VALUE, Result: pb.Compare_NOT_EQUAL}
	for name, tc := range map[string]struct {
		read   keyRead
		values node.Reader
		want   error
	}{
		"few":                {upTo("c"), &leaving{}, nil},
		"many":               {upTo("z"), &leaving{}, errLong},
		"one large":          {upTo("b"), large{}, nil},
		"two large":          {upTo("c"), large{}, errLong},
		"two large compared": {keyRead{txn: &pb.TxnRequest{Compare: []*pb.Compare{compare}}}, large{}, errLong},
	} {
		view := &node.View{View: &apply.View{KV: state.View()}, Values: tc.values}
		err := readKeys(t.Context(), d, view, tc.read, false)
		require.ErrorIs(t, err, tc.want, name)
		err = readKeys(t.Context(), d, view, tc.read, true)
		require.NoError(t, err, name)
	}
}

// Then it holds up nobody, and can be given up.
func TestAReadBecomesLong(t *testing.T) {
	n, _ := newNode(t, store.Options{}, func(db node.Store) node.Store { return db })
	d := newDispatcher(backend.Backend{Raft: &raftnode.Node{}, Node: n})
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	answers := make(chan *consensusv1.Answer, 2)
	a := d.arrive(ctx, fromProxy, &d.long, func(_ *consensusv1.Call, answer *consensusv1.Answer) { answers <- answer })
	tries := 0
	d.runLocal([]read{
		{
			arrival: a.of(nil), call: &consensusv1.Call{Id: 1},
			run: func(ctx context.Context, _ *node.View) (proto.Message, error) {
				if tries++; tries == 1 {
					return nil, errLong
				}
				<-ctx.Done()
				return nil, ctx.Err()
			},
		},
		{arrival: a.of(nil), call: &consensusv1.Call{Id: 2}, run: func(context.Context, *node.View) (proto.Message, error) {
			return nil, nil
		}},
	}...)
	require.EqualValues(t, 2, (<-answers).GetId())
	d.Cancel(1)
	require.Equal(t, codes.Canceled, codes.Code((<-answers).GetCode()))
}

// taking is a log that takes every entry.
type taking struct {
	propose.Raft
	entries int
}

func (r *taking) Propose(context.Context, []byte) (raftnode.Position, error) {
	r.entries++
	return raftnode.Position{}, nil
}

func (r *taking) Term() uint64 { return 1 }

// Large writes whose callers have gone, or have waited for half of their time while many do, do not get into the log any more.
func TestLargeWritesEndWithTheirCallers(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		log := &taking{}
		d := newDispatcher(backend.Backend{Packer: propose.New(propose.Config{Raft: log, Timeout: time.Minute, Now: func() time.Duration { return 0 }})})
		var long Cancels
		refused := map[uint64]codes.Code{}
		a := &arrival{
			dispatcher: d, ctx: t.Context(), long: &long,
			reply: func(call *consensusv1.Call, answer *consensusv1.Answer) {
				require.True(t, answer.GetNotProposed())
				refused[call.GetId()] = codes.Code(answer.GetCode())
			},
		}
		for id, ms := range []uint32{9000, 2000, 2002, 0} {
			call := &consensusv1.Call{Id: uint64(id), TimeoutMs: ms, Request: make([]byte, propose.InFlightBytesMax/3)}
			d.submit(a.of(nil), call, &work{write: &journalv1.Command{Command: &journalv1.Command_Put{Put: call.GetRequest()}}})
		}
		long.Cancel(0)
		synctest.Sleep(time.Second)
		d.backend.Packer.Step(t.Context())
		require.Equal(t, map[uint64]codes.Code{0: codes.ResourceExhausted, 1: codes.ResourceExhausted}, refused)
		require.Equal(t, 1, log.entries, "the others")
		require.Len(t, long.cancels, 2)
	})
}

// However many wait for a compaction, and come again, the calls in flight do not run out: those who have gone leave their places, and what finds none
// is answered at once.
func TestCallsThatWaitForWorkAreBounded(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		d := newDispatcher(backend.Backend{Packer: propose.New(propose.Config{Raft: &taking{}, Timeout: time.Minute, Now: func() time.Duration { return 0 }})})
		var long Cancels
		answered := make(chan *consensusv1.Answer, waitingMax+3)
		a := &arrival{
			dispatcher: d, ctx: t.Context(), long: &long,
			reply: func(_ *consensusv1.Call, answer *consensusv1.Answer) {
				answered <- answer
			},
		}
		compact := func(id uint64, outcome error) {
			d.submit(a.of(nil), &consensusv1.Call{Id: id}, &work{
				write: &journalv1.Command{Command: &journalv1.Command_Compact{}},
				after: func(ctx context.Context, _ error) error {
					<-ctx.Done()
					return ctx.Err()
				},
			})
			d.backend.Packer.Step(t.Context())
			d.backend.Packer.Resolve(apply.Outcome{ID: id, Err: outcome})
			synctest.Wait()
		}
		for id := range uint64(waitingMax) {
			compact(id+1, rpctypes.ErrGRPCCompacted)
		}
		require.Empty(t, answered)
		compact(waitingMax+1, rpctypes.ErrGRPCCompacted)
		require.Equal(t, "etcdserver: mvcc: required revision has been compacted", (<-answered).GetMessage())
		compact(waitingMax+2, nil)
		require.Equal(t, "etcdserver: request timed out", (<-answered).GetMessage(), "it is carried out: to call it refused would be wrong")

		long.Cancel(1)
		synctest.Wait()
		require.EqualValues(t, 1, (<-answered).GetId())
		compact(waitingMax+3, nil)
		require.Empty(t, answered, "it has found a place")
		for id := range uint64(waitingMax + 3) {
			long.Cancel(id + 1)
		}
		synctest.Wait()
		require.Len(t, answered, waitingMax)
		require.Empty(t, d.waiting)
		require.Empty(t, long.cancels)
	})
}

// The calls of this process's own proxy, which come in no stream, leave their places too.
func TestOwnCallsThatWaitAreGivenUp(t *testing.T) {
	n, database := newNode(t, store.Options{}, func(s node.Store) node.Store { return s })
	busy := make(chan struct{})
	defer close(busy)
	b := &backend.Backend{Raft: &raftnode.Node{}, Node: n, Store: database}
	setHealthy(b)
	d := New(Config{Auth: &authorize.Service{}, Backend: b, Maintenance: maintenance.New(b, -1, func(int64) (func(), error) {
		<-busy
		return nil, errors.New("the disk is full")
	})})
	answers := make(chan *consensusv1.Answer, 1)
	d.Cancel(d.Take(&consensusv1.Call{Method: consensusv1.Method_METHOD_DEFRAGMENT}, func(_ *consensusv1.Call, answer *consensusv1.Answer) {
		answers <- answer
	}))
	require.Equal(t, codes.Canceled, codes.Code((<-answers).GetCode()))
}

// endless is a database that gives changes without end: of revisions to come, which no hash counts.
type endless struct {
	node.Store
	begun chan struct{}
}

type endlessReader struct {
	node.Reader
	begun chan struct{}
}

func (e endless) Reader() (node.Reader, error) {
	r, err := e.Store.Reader()
	return endlessReader{r, e.begun}, err
}

func (r endlessReader) Stored(*error) iter.Seq2[[]byte, []byte] {
	r.begun <- struct{}{}
	return func(yield func(key, value []byte) bool) {
		for yield(mvcc.AppendBucketKey(nil, mvcc.Revision{Main: math.MaxInt64}, false), nil) {
			time.Sleep(time.Millisecond)
		}
	}
}

// confirming is raft as far as reads go.
type confirming struct{ node.Raft }

func (confirming) ReadIndex(context.Context) (uint64, error) { return 0, nil }

// newNode is a node without raft, whose database the test may replace for readers. Nothing may use it after the test.
func newNode(t *testing.T, options store.Options, reads func(node.Store) node.Store) (*node.Node, *store.Store) {
	t.Helper()
	options.NoSync = true
	database, err := store.Open(filepath.Join(t.TempDir(), "db"), options)
	require.NoError(t, err)
	machine, err := node.RestoreMachine(node.Database(database))
	require.NoError(t, err)
	n, err := node.New(node.Config{
		Machine: machine, Raft: confirming{}, Store: reads(node.Database(database)), Ring: outbox.NewRing(outbox.State{Head: 1}, 0),
		Waiting: propose.New(propose.Config{Raft: &taking{}, Timeout: time.Minute, Now: func() time.Duration { return 0 }}),
	})
	require.NoError(t, err)
	t.Cleanup(func() {
		n.Close()
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		require.NoError(t, database.Close(ctx), "nothing reads any more")
	})
	return n, database
}

// One hash at a time is made. One that nobody waits for any more ends, whether its turn has come or not.
func TestHashesRunOneAtATime(t *testing.T) {
	begun := make(chan struct{}, 3)
	n, _ := newNode(t, store.Options{}, func(db node.Store) node.Store { return endless{db, begun} })
	d := newDispatcher(backend.Backend{Raft: &raftnode.Node{}, Node: n, Limits: backend.Limits{RequestTimeout: time.Minute, CatchUpTimeout: time.Minute}})
	answers := make(chan *consensusv1.Answer, 3)
	var ids []uint64
	for range cap(answers) {
		ids = append(ids, d.Take(&consensusv1.Call{Method: consensusv1.Method_METHOD_HASH_KV}, func(_ *consensusv1.Call, answer *consensusv1.Answer) {
			answers <- answer
		}))
		if len(ids) == 1 {
			<-begun
		}
	}
	leave := func(id uint64) {
		d.Cancel(id)
		select {
		case answer := <-answers:
			require.Equal(t, id, answer.GetId())
			require.Equal(t, codes.Canceled, codes.Code(answer.GetCode()))
		case <-time.After(10 * time.Second):
			t.Fatal("it goes on for nobody")
		}
	}
	leave(ids[1])
	require.Empty(t, begun)
	leave(ids[0])
	<-begun
	leave(ids[2])
}
