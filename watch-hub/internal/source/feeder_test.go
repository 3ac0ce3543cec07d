package source

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/bus"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/direct"
	"github.com/holdfastdb/holdfast/services/simtime"
)

// publisher is a node whose feed says one word, or nothing.
type publisher struct {
	consensusv1.UnimplementedConsensusServer
	silent bool
}

func (s publisher) Feed(_ *consensusv1.FeedRequest, stream consensusv1.Consensus_FeedServer) error {
	if !s.silent {
		if err := stream.Send(&feedv1.Message{HeadRevision: 1}); err != nil {
			return err
		}
	}
	<-stream.Context().Done()
	return stream.Context().Err()
}

// A node that is cut off and says nothing, as the leader may be, is not asked again before the others.
func TestSilentNodeIsLeftForTheNext(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		nodes := map[string]*direct.Conn{"a:1": direct.New("a"), "b:1": direct.New("b")}
		consensusv1.RegisterConsensusServer(nodes["a:1"], publisher{silent: true})
		consensusv1.RegisterConsensusServer(nodes["b:1"], publisher{})
		log := slog.New(slog.DiscardHandler)
		members := cluster.New(cluster.Config{Endpoints: []string{"a:1", "b:1"}, Log: log})
		dial := func(address string) (grpc.ClientConnInterface, error) { return nodes[address], nil }
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Duration(timeout))
		defer cancel()
		began, heard := time.Now(), time.Duration(-1) // never
		NewFeeder(FeederConfig{
			Nodes: NewNodes(members, dial, "a:1"), Topology: members, Log: log,
			Receive: func(*feedv1.Message, bus.Header) { heard = time.Since(began); cancel() },
		}).direct(ctx)
		require.Equal(t, time.Duration(timeout), heard)
		for _, node := range nodes {
			node.Close()
		}
	})
}

// An outage of the consensus tier is logged for each node immediately and then once a minute.
func TestUnreachableNodesAreLoggedOnceAMinute(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		var loggedAt bytes.Buffer
		members := cluster.New(cluster.Config{Endpoints: []string{"a:1", "b:1"}, Log: slog.New(slog.DiscardHandler)})
		dial := func(string) (grpc.ClientConnInterface, error) { return nil, errors.New("refused") }
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute+30*time.Second)
		defer cancel()
		NewFeeder(FeederConfig{
			Nodes: NewNodes(members, dial, ""), Topology: members, Log: slog.New(slog.NewTextHandler(&loggedAt, nil)),
		}).direct(ctx)
		for _, node := range []string{"a:1", "b:1"} {
			require.Equal(t, 4, strings.Count(loggedAt.String(), "endpoint="+node), loggedAt.String())
		}
	})
}
