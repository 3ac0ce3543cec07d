package transport

import (
	"bytes"
	"context"
	"encoding/gob"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/wal"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
)

// table is a small durable state: all values in order, written as a file now and then.
type table struct {
	Index, Term uint64
	Conf        []byte
	Values      []string
}

type state struct {
	path string
	node *raftnode.Node

	mu       sync.Mutex
	now      table
	durable  uint64
	installs int
}

func loadState(t *testing.T, path string) *state {
	t.Helper()
	s := &state{path: path}
	if b, err := os.ReadFile(path); err == nil {
		require.NoError(t, gob.NewDecoder(bytes.NewReader(b)).Decode(&s.now))
		s.durable = s.now.Index
	}
	return s
}

func (s *state) Apply(entries []*raftpb.Entry) error {
	for _, e := range entries {
		var conf []byte
		if e.GetType() == raftpb.EntryConfChange {
			cc := &raftpb.ConfChange{}
			if err := proto.Unmarshal(e.GetData(), cc); err != nil {
				return err
			}
			cs, err := s.node.ApplyConfChange(cc)
			if err != nil {
				return err
			}
			if conf, err = proto.Marshal(cs); err != nil {
				return err
			}
		}
		s.mu.Lock()
		s.now.Index, s.now.Term = e.GetIndex(), e.GetTerm()
		if conf != nil {
			s.now.Conf = conf
		} else if len(e.GetData()) > 0 {
			s.now.Values = append(s.now.Values, string(e.GetData()))
		}
		s.mu.Unlock()
	}
	return s.flush()
}

func (s *state) encode() []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	var b bytes.Buffer
	if err := gob.NewEncoder(&b).Encode(s.now); err != nil {
		panic(err)
	}
	return b.Bytes()
}

func (s *state) flush() error {
	b := s.encode()
	if err := os.WriteFile(s.path, b, 0o600); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.durable = s.now.Index
	return nil
}

func (s *state) InstallSnapshot(_ context.Context, meta *raftpb.SnapshotMetadata, path string) error {
	b, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.now = table{}
	if err := gob.NewDecoder(bytes.NewReader(b)).Decode(&s.now); err != nil {
		return err
	}
	if s.now.Index != meta.GetIndex() {
		return fmt.Errorf("snapshot at index %d, message at index %d", s.now.Index, meta.GetIndex())
	}
	s.durable = s.now.Index
	s.installs++
	return os.Rename(path, s.path)
}

func (s *state) confState() *raftpb.ConfState {
	s.mu.Lock()
	defer s.mu.Unlock()
	cs := &raftpb.ConfState{}
	if err := proto.Unmarshal(s.now.Conf, cs); err != nil {
		panic(err)
	}
	return cs
}

type stateSnapshot struct {
	meta *raftpb.SnapshotMetadata
	data []byte
}

func (s *state) DBSnapshot(context.Context) (raftnode.DBSnapshot, error) {
	b := s.encode()
	var t table
	if err := gob.NewDecoder(bytes.NewReader(b)).Decode(&t); err != nil {
		return nil, err
	}
	cs := &raftpb.ConfState{}
	if err := proto.Unmarshal(t.Conf, cs); err != nil {
		return nil, err
	}
	return &stateSnapshot{&raftpb.SnapshotMetadata{Index: &t.Index, Term: &t.Term, ConfState: cs}, b}, nil
}

func (i *stateSnapshot) Metadata() *raftpb.SnapshotMetadata { return i.meta }
func (i *stateSnapshot) Size() int64                        { return int64(len(i.data)) }
func (i *stateSnapshot) Close() error                       { return nil }
func (i *stateSnapshot) WriteTo(w io.Writer) (int64, error) {
	n, err := w.Write(i.data)
	return int64(n), err
}

func (s *state) Durable() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.durable
}

func (s *state) values() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append([]string(nil), s.now.Values...)
}

// real is a member with a log on disk and a gRPC server.
type real struct {
	id    uint64
	dir   string
	urls  map[uint64]string
	peers []raft.Peer // for the first start
	state *state
	node  *raftnode.Node
	stop  func()
}

func (r *real) start(t *testing.T) {
	t.Helper()
	logDir := filepath.Join(r.dir, "log")
	opts := wal.Options{SegmentBytes: 1 << 20}
	r.state = loadState(t, filepath.Join(r.dir, "db"))
	cfg := raftnode.Config{
		ID: r.id, Tick: 20 * time.Millisecond, ElectionTicks: 50, SnapshotCount: 20, CatchUpEntries: 5,
		Applied: r.state.now.Index, AppliedTerm: r.state.now.Term, ConfState: r.state.confState(),
	}
	var log *wal.Log
	var err error
	if wal.Exists(vfs.OS{}, logDir) {
		var was *wal.State
		log, was, err = wal.Open(vfs.OS{}, logDir, opts)
		require.NoError(t, err)
		cfg.Snapshot, cfg.Entries, cfg.HardState = was.Snapshot, was.Entries, was.HardState
	} else {
		log, err = wal.Create(vfs.OS{}, logDir, wal.Metadata{}, opts)
		require.NoError(t, err)
		cfg.Bootstrap = r.peers
	}
	cfg.Log = log
	r.node, err = raftnode.New(cfg)
	require.NoError(t, err)
	r.state.node = r.node
	own := Config{ID: r.id, ClusterID: cluster, Dir: r.dir, Reporter: r.node}
	out := newTransport(own)
	for id, url := range r.urls {
		require.NoError(t, out.AddPeer(id, []string{url}))
	}
	_, stopServer := serve(t, own, r.node, strings.TrimPrefix(r.urls[r.id], "http://"))
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- r.node.Run(ctx, out, r.state) }()
	var once sync.Once
	r.stop = func() {
		once.Do(func() {
			cancel()
			require.NoError(t, <-ended)
			out.Close()
			stopServer()
			require.NoError(t, log.Close())
		})
	}
	t.Cleanup(r.stop)
}

// TestMembersOverGRPC runs three members with logs on disk. They elect a leader and replicate, one
// falls behind the log and catches up from a snapshot, and all are restarted.
func TestMembersOverGRPC(t *testing.T) {
	members := newMembers(t)
	again := false // something was proposed twice, and may have come twice
	values := func(m *real) []string {
		if again {
			return slices.Compact(m.state.values())
		}
		return m.state.values()
	}
	put := func(value string) {
		t.Helper()
		const timeout = 5 * time.Second // a leader that is just replaced may lose what it took
		var proposed time.Time
		eventually(t, value[:min(len(value), 9)]+" is applied", func() bool {
			if slices.ContainsFunc(members, func(m *real) bool { return slices.Contains(m.state.values(), value) }) {
				return true
			}
			for _, m := range members {
				if time.Since(proposed) < timeout {
					break
				}
				if _, err := m.node.Propose(t.Context(), []byte(value)); err == nil {
					again, proposed = again || !proposed.IsZero(), time.Now()
				}
			}
			return false
		})
	}
	has := func(m *real, want ...string) {
		t.Helper()
		eventually(t, fmt.Sprint("member ", m.id, " has all"), func() bool {
			got := values(m)
			return len(got) >= len(want) && fmt.Sprint(got[len(got)-len(want):]) == fmt.Sprint(want)
		})
	}
	put("a")
	for _, m := range members {
		has(m, "a")
		eventually(t, fmt.Sprint("member ", m.id, " reads"), func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			_, err := m.node.ReadIndex(ctx)
			return err == nil
		})
	}

	var away *real
	for _, m := range members {
		if m.node.Status().State != raft.StateLeader {
			away = m
		}
	}
	away.stop()
	for i := range 100 {
		put(fmt.Sprint("v", i))
		if i%25 == 0 {
			time.Sleep(30 * time.Millisecond) // for a tick: the log is cut
		}
	}
	put("big" + strings.Repeat("x", 300<<10))
	time.Sleep(50 * time.Millisecond)
	away.start(t)
	put("b")
	for _, m := range members {
		has(m, "b")
	}
	require.Equal(t, 1, away.state.installs)
	require.Equal(t, values(members[0]), values(away))

	for _, m := range members {
		m.stop()
	}
	for _, m := range members {
		m.start(t)
	}
	put("c")
	for _, m := range members {
		has(m, "b", "c")
		require.Len(t, values(m), 104)
	}
}

func newMembers(t *testing.T) []*real {
	t.Helper()
	urls := map[uint64]string{}
	var peers []raft.Peer
	var members []*real
	for id := uint64(1); id <= 3; id++ {
		url, stop := serve(t, Config{ID: id}, &fakeNode{}, ownHost()+":0")
		stop()
		urls[id] = url
		peers = append(peers, raft.Peer{ID: id})
		members = append(members, &real{id: id, dir: t.TempDir()})
	}
	for _, m := range members {
		m.urls, m.peers = urls, peers
		m.start(t)
	}
	return members
}
