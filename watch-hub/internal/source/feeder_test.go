package source

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/bus"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/network/inprocess"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// publisher is a node whose feed sends one message with its head revision, or nothing.
type publisher struct {
	consensusv1.UnimplementedConsensusServer
	silent bool
	head   int64
}

func (s publisher) Feed(_ *consensusv1.FeedRequest, stream consensusv1.Consensus_FeedServer) error {
	if !s.silent {
		if err := stream.Send(&feedv1.Message{HeadRevision: s.head}); err != nil {
			return err
		}
	}
	<-stream.Context().Done()
	return stream.Context().Err()
}

// A node that is cut off and says nothing, as the leader may be, is not asked again before the others.
func TestSilentNodeIsLeftForTheNext(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		nodes := map[string]*inprocess.Conn{"a:1": inprocess.New("a"), "b:1": inprocess.New("b")}
		consensusv1.RegisterConsensusServer(nodes["a:1"], publisher{silent: true})
		consensusv1.RegisterConsensusServer(nodes["b:1"], publisher{head: 1})
		log := slog.New(slog.DiscardHandler)
		members := cluster.New(cluster.Config{Endpoints: []string{"a:1", "b:1"}, Log: log})
		dial := func(address string) (grpc.ClientConnInterface, error) { return nodes[address], nil }
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Duration(timeout))
		defer cancel()
		began, heard := time.Now(), time.Duration(-1) // never
		require.NoError(t, NewFeeder(FeederConfig{
			Nodes: NewNodes(members, dial, "a:1"), Topology: members, Log: log,
			Receive: func(*feedv1.Message, bus.Header) { heard = time.Since(began); cancel() },
		}).Run(ctx))
		require.Equal(t, time.Duration(timeout), heard)
		for _, node := range nodes {
			node.Close()
		}
	})
}

// A node that is cut off from the leader still serves old history, so it may be the one that answered last. A request
// for a new revision would wait there until it timed out, and two such timeouts in a row end watches that require a leader.
func TestALaggingNodeIsAskedLastForANewRevision(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		conns := map[string]*inprocess.Conn{"lags:1": inprocess.New("lags"), "current:1": inprocess.New("current")}
		consensusv1.RegisterConsensusServer(conns["lags:1"], publisher{head: 5})
		consensusv1.RegisterConsensusServer(conns["current:1"], publisher{head: 20})
		log := slog.New(slog.DiscardHandler)
		members := cluster.New(cluster.Config{Endpoints: []string{"lags:1", "current:1"}, Log: log})
		nodes := NewNodes(members, func(address string) (grpc.ClientConnInterface, error) { return conns[address], nil }, "")
		feeder := NewFeeder(FeederConfig{Nodes: nodes, Topology: members, Log: log, Know: func(int64) {}})
		for node, conn := range conns {
			feeder.probeNode(t.Context(), node, []round{{head: 10}}, 10)
			conn.Close()
		}
		nodes.answered("lags:1")
		require.Equal(t, []string{"current:1", "lags:1"}, slices.Collect(nodes.each(21)))
		require.Equal(t, []string{"lags:1", "current:1"}, slices.Collect(nodes.each(5)))
	})
}

// An outage of the consensus tier is logged for each node immediately and then once a minute.
func TestUnreachableNodesAreLoggedOnceAMinute(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		var loggedAt bytes.Buffer
		members := cluster.New(cluster.Config{Endpoints: []string{"a:1", "b:1"}, Log: slog.New(slog.DiscardHandler)})
		dial := func(string) (grpc.ClientConnInterface, error) { return nil, errors.New("refused") }
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute+30*time.Second)
		defer cancel()
		require.NoError(t, NewFeeder(FeederConfig{
			Nodes: NewNodes(members, dial, ""), Topology: members, Log: slog.New(slog.NewTextHandler(&loggedAt, nil)),
		}).Run(ctx))
		for _, node := range []string{"a:1", "b:1"} {
			require.Equal(t, 4, strings.Count(loggedAt.String(), "endpoint="+node), loggedAt.String())
		}
	})
}
