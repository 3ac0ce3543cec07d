package calls

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/batch"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/topology"
	"github.com/holdfastdb/holdfast/services/base/version"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
	"github.com/holdfastdb/holdfast/services/network/inprocess"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// voter is a member that reports the leader on demand and repeats the report every second.
type voter struct {
	consensusv1.UnimplementedConsensusServer
	id      uint64
	reports chan *consensusv1.Topology
}

func newVoter(id uint64) *voter { return &voter{id: id, reports: make(chan *consensusv1.Topology)} }

func (v *voter) report(term, leader uint64) {
	v.reports <- v.topology(term, leader)
	synctest.Wait()
}

func (v *voter) topology(term, leader uint64) *consensusv1.Topology {
	return &consensusv1.Topology{
		Release: version.Holdfast, ClusterId: 1, MemberId: v.id,
		Term: term, Leader: leader,
		Members: []*consensusv1.Member{
			{Id: 1, PeerUrls: []string{"old"}}, {Id: 2, PeerUrls: []string{"new"}},
		},
	}
}

func (v *voter) Join(stream consensusv1.Consensus_JoinServer) error {
	if first, err := stream.Recv(); err != nil {
		return err
	} else if first.GetName() == "" { // the proxy only asks which cluster this is
		defer func() { <-stream.Context().Done() }()
		return stream.Send(v.topology(0, 0))
	}
	var topology *consensusv1.Topology
	for {
		select {
		case topology = <-v.reports:
		case <-time.After(time.Second):
		case <-stream.Context().Done():
			return nil
		}
		if topology != nil {
			if err := stream.Send(topology); err != nil {
				return err
			}
		}
	}
}

// wire is a stream to a node: what it carried is carried out there, and answered while the node is awake.
type wire struct {
	ctx     context.Context
	awake   bool
	carried []string
	batches atomic.Uint64
	answers chan []*consensusv1.Answer
}

func (w *wire) Send(calls []*consensusv1.Call, _ []uint64, _ uint64) error {
	var answers []*consensusv1.Answer
	for _, call := range calls {
		w.carried = append(w.carried, string(call.GetRequest()))
		answers = append(answers, &consensusv1.Answer{Id: call.GetId()})
	}
	if len(calls) > 0 {
		w.batches.Add(1)
	}
	if w.awake && len(calls) > 0 {
		w.answers <- answers
	}
	return nil
}

func (w *wire) Recv() ([]*consensusv1.Answer, uint64, error) {
	select {
	case answers := <-w.answers:
		return answers, w.batches.Load(), nil
	case <-w.ctx.Done():
		return nil, 0, w.ctx.Err()
	}
}

// voted makes a client of two voters; neither has said yet who leads.
func voted(t *testing.T) (c *Client, voters map[string]*voter) {
	t.Helper()
	voters = map[string]*voter{"old": newVoter(1), "new": newVoter(2)}
	dial := func(endpoint string) (cluster.Conn, error) {
		conn := inprocess.New(endpoint)
		consensusv1.RegisterConsensusServer(conn, voters[endpoint])
		return directConn{conn}, nil
	}
	nodes := topology.New(topology.Config{
		Endpoints: []string{"old", "new"}, Dial: dial, Log: slog.New(slog.DiscardHandler), Announcement: &consensusv1.Announcement{Name: "proxy"},
	})
	pool := nodes.Pool()
	c = New(Config{Pool: pool, Limits: batch.DefaultLimits(), Topology: nodes})
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() { defer close(ended); c.config.Topology.Run(ctx) }()
	t.Cleanup(func() {
		c.Close()
		cancel()
		<-ended
		pool.Close()
	})
	return c, voters
}

// Writes that wait here for a leader that hangs go to the next one, and nowhere else, also when the old one wakes up. Those that it may
// have got are not made again.
func TestUnsentWritesGoToTheNextLeader(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		c, voters := voted(t)
		connect := func(endpoint string, awake bool) *wire {
			ctx, cancel := context.WithCancel(t.Context())
			w := &wire{ctx: ctx, awake: awake, answers: make(chan []*consensusv1.Answer, 8)}
			open := func() (*callStream, error) {
				return batch.Open(w, cancel, c.config.Limits, func(call *consensusv1.Call, id uint64) { call.Id = id }), nil
			}
			c.nodes.Store(endpoint, remote{others: batch.NewHolder(open), large: batch.NewHolder(open)})
			return w
		}
		before, after := connect("old", false), connect("new", true)
		voters["old"].report(1, 1)
		voters["new"].report(1, 1)

		outcomes := map[string]chan error{}
		for _, name := range []string{"a", "b", "c", "d", "e"} {
			outcome := make(chan error, 1)
			outcomes[name] = outcome
			go func() {
				_, err := c.Do(t.Context(), &Call{Class: routing.Write, Request: []byte(name)})
				outcome <- err
			}()
			synctest.Wait()
		}
		require.Equal(t, []string{"a", "b"}, before.carried)
		voters["new"].report(2, 2)
		for _, name := range []string{"a", "b"} {
			require.Equal(t, rpctypes.ErrGRPCTimeoutDueToLeaderFail, <-outcomes[name])
		}
		for _, name := range []string{"c", "d", "e"} {
			require.NoError(t, <-outcomes[name])
		}
		before.answers <- nil // only that it has taken both
		synctest.Wait()
		require.Equal(t, []string{"a", "b"}, before.carried)
		require.ElementsMatch(t, []string{"c", "d", "e"}, after.carried)
	})
}
