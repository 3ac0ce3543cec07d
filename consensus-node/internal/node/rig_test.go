package node_test

import (
	"context"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node/outbox"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/testutil"
)

func TestMain(m *testing.M) { testutil.MainWithoutLeaks(m) }

// waiting records its notifications and what was visible at each.
type waiting struct {
	mu       sync.Mutex
	resolved []apply.Outcome
	terms    []uint64
	jumped   []uint64
	seen     func(apply.Outcome)
}

func (w *waiting) Waits(uint64) bool { return true }

func (w *waiting) Resolve(o apply.Outcome) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.resolved = append(w.resolved, o)
	if w.seen != nil {
		w.seen(o)
	}
}

func (w *waiting) Applied(term uint64) { w.terms = append(w.terms, term) }
func (w *waiting) Jumped(index uint64) { w.jumped = append(w.jumped, index) }

// raft confirms every read at a fixed index. Once stopped it takes no membership changes.
type raft struct {
	index   uint64
	stopped bool
}

func (r *raft) ReadIndex(context.Context) (uint64, error) { return r.index, nil }

func (r *raft) ApplyConfChange(raftpb.ConfChangeI) (*raftpb.ConfState, error) {
	if r.stopped {
		return nil, raftnode.ErrStopped
	}
	return &raftpb.ConfState{Voters: []uint64{1}}, nil
}

// bench is a node on a real store.
type bench struct {
	t       *testing.T
	node    *node.Node
	raft    *raft
	store   *store.Store
	ring    *outbox.Ring
	waiting *waiting
	index   uint64
	end     context.CancelFunc
}

func start(t *testing.T, dir string) *bench {
	t.Helper()
	return startWith(t, dir, func(*node.Config) {})
}

// startWith lets a test change the configuration.
func startWith(t *testing.T, dir string, change func(*node.Config)) *bench {
	t.Helper()
	b := &bench{t: t, waiting: &waiting{}}
	var err error
	b.store, err = store.Open(filepath.Join(dir, "db"), store.Options{
		NoSync: true, CommitInterval: time.Millisecond,
		OnDurable: func(uint64) {
			if b.node != nil {
				b.node.Refresh()
			}
		},
	})
	require.NoError(t, err)
	machine, err := node.RestoreMachine(node.Database(b.store))
	require.NoError(t, err)
	b.index = machine.Index()
	b.ring = outbox.NewRing(outbox.State{Head: machine.View().KV.Revision()}, 1<<20)
	b.raft = &raft{}
	cfg := node.Config{Machine: machine, Store: node.Database(b.store), Raft: b.raft, Ring: b.ring, Waiting: b.waiting}
	change(&cfg)
	b.node, err = node.New(cfg)
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- b.node.Run(ctx) }()
	b.end = func() { cancel(); require.NoError(t, <-done); b.end = func() {} }
	t.Cleanup(func() { b.end() })
	return b
}

// close ends everything; an open view would make it hang.
func (b *bench) close() {
	b.t.Helper()
	b.end()
	b.node.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	require.NoError(b.t, b.store.Close(ctx), "every view was released")
}

func entry(t *testing.T, index, term uint64, commands ...*journalv1.Command) *raftpb.Entry {
	t.Helper()
	e := &raftpb.Entry{Index: &index, Term: &term}
	if len(commands) > 0 {
		data, err := (&journalv1.Entry{Version: 1, Commands: commands}).MarshalVT()
		require.NoError(t, err)
		e.Data = data
	}
	return e
}

func encoded(t *testing.T, m proto.Message) []byte {
	t.Helper()
	data, err := proto.Marshal(m)
	require.NoError(t, err)
	return data
}

func put(t *testing.T, id uint64, key string) *journalv1.Command {
	t.Helper()
	return &journalv1.Command{Id: id, Command: &journalv1.Command_Put{Put: encoded(t, &pb.PutRequest{Key: []byte(key), Value: []byte("v")})}}
}
