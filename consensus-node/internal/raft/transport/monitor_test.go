package transport

import (
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

// echoWitness asks for an index, answers with the index that it was asked for, and records each answer.
type echoWitness struct {
	noWitness
	asks, checked, checks atomic.Uint64
}

func (w *echoWitness) Ask(uint64) []uint64 { return []uint64{w.asks.Load()} }

func (*echoWitness) Answer(asked []uint64) *peerv1.History {
	return &peerv1.History{Head: &peerv1.HistoryPoint{Index: asked[0]}}
}

func (w *echoWitness) Check(_ uint64, theirs *peerv1.History) error {
	w.checked.Store(theirs.GetHead().GetIndex())
	w.checks.Add(1)
	return nil
}

// withoutMonitor is a member that refuses the Monitor stream.
type withoutMonitor struct{ *Server }

func (withoutMonitor) Monitor(peerv1.Peer_MonitorServer) error {
	return status.Error(codes.FailedPrecondition, "refused")
}

func TestHashesAndHintsAreExchangedWhetherOrNotTheyChange(t *testing.T) {
	t.Parallel()
	for name, wrap := range map[string]func(*Server) peerv1.PeerServer{
		"stream":    func(s *Server) peerv1.PeerServer { return s },
		"no stream": func(s *Server) peerv1.PeerServer { return withoutMonitor{s} },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			witness := &echoWitness{}
			witness.asks.Store(5)
			var clock atomic.Int64
			var heard [2]atomic.Int64 // by the other of members 1 and 2
			configOf := func(id uint64) Config {
				cfg := withFakes(Config{ID: id, ClusterID: cluster})
				cfg.Witness = witness
				cfg.Hints = func() *peerv1.Hints { return &peerv1.Hints{TokenClockMs: clock.Load()} }
				cfg.OnHints = func(from uint64, hints *peerv1.Hints) { heard[from-1].Store(hints.GetTokenClockMs()) }
				return cfg
			}
			listener, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
			require.NoError(t, err)
			server := grpc.NewServer(grpc.WaitForHandlers(true))
			peerv1.RegisterPeerServer(server, wrap(NewServer(configOf(2), &fakeNode{})))
			var serving sync.WaitGroup
			serving.Go(func() { _ = server.Serve(listener) })
			defer serving.Wait()
			defer server.Stop()
			out := New(configOf(1))
			defer out.Close()
			require.NoError(t, out.AddPeer(2, []string{"http://" + listener.Addr().String()}))

			const firstRepetition = 4 // after one check on each connection, and the first of the monitor
			eventually(t, "repeated", func() bool { return witness.checks.Load() >= firstRepetition })
			require.EqualValues(t, 5, witness.checked.Load())
			clock.Store(7)
			eventually(t, "new hints", func() bool { return heard[0].Load() == 7 && heard[1].Load() == 7 })
			witness.asks.Store(6)
			eventually(t, "a new hash", func() bool { return witness.checked.Load() == 6 })
		})
	}
}

func TestMonitorRetainsNothingForAStranger(t *testing.T) {
	t.Parallel()
	server := NewServer(withFakes(Config{ID: 2, ClusterID: cluster}), &fakeNode{})
	require.Error(t, server.Monitor(&strangerStream{}))
}

// strangerStream sends one request without a hello.
type strangerStream struct {
	peerv1.Peer_MonitorServer
	sent bool
}

func (s *strangerStream) Recv() (*peerv1.IdentifyRequest, error) {
	if s.sent {
		return nil, io.EOF
	}
	s.sent = true
	return &peerv1.IdentifyRequest{}, nil
}

func (*strangerStream) Send(*peerv1.IdentifyResponse) error { return nil }
