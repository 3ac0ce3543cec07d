package identity

import (
	"context"
	"fmt"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/bus"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// A cluster that was restored under its old token shares its subjects with any old leader that still runs.
func TestChangesOfAnotherGenerationAreIgnored(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		requireIgnored(t, func(m *feedv1.Message) { m.Lineage = new(m.GetLineage() - 1) })
	})
}

// A process that runs on a copy of a node's data differs from the node only in its start.
func TestChangesOfACopyAreIgnored(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		requireIgnored(t, func(m *feedv1.Message) { m.PublisherRun++ })
	})
}

// requireIgnored publishes a change as the leader would, except for what differ changes.
func requireIgnored(t *testing.T, differ func(*feedv1.Message)) {
	t.Helper()
	c := framework.Split(t, framework.Options{Without: []string{"hub2", "lease2"}})
	client := c.Client(t)
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	watch := client.Watch(ctx, "k", clientv3.WithCreatedNotify())
	header := (<-watch).Header
	old, err := bus.NewNATS(bus.NATSConfig{
		URL: fmt.Sprint("nats://127.0.0.1:", c.Ports["nats"].Client), Logger: slog.New(slog.DiscardHandler),
	})
	require.NoError(t, err)
	defer func() { require.NoError(t, old.Close()) }()
	require.Eventually(t, old.Connected, timeout, poll)
	receive := followChanges(ctx, t, old, header.GetClusterId())
	leader := receive()
	require.Positive(t, leader.GetLineage())

	next := header.GetRevision() + 1
	kv, err := proto.Marshal(&mvccpb.KeyValue{Key: []byte("k"), Value: []byte("old"), CreateRevision: next, ModRevision: next, Version: 1})
	require.NoError(t, err)
	forged := &feedv1.Message{
		Version: 1, ClusterId: header.GetClusterId(), Lineage: leader.Lineage, HasLeader: true,
		Publisher: leader.GetPublisher(), PublisherRun: leader.GetPublisherRun(),
		HeadRevision: next, PreviousRevision: next - 1, LastRevision: next,
		Revisions: []*feedv1.Revision{{Revision: next, Events: []*feedv1.Event{{Key: []byte("k"), Kv: kv}}}},
	}
	differ(forged)
	require.NoError(t, old.PublishValue(bus.ChangesSubject(header.GetClusterId()), nil, forged))
	for receive().GetHeadRevision() != next { // the server has then sent it to the hub too
		continue
	}
	_, err = client.Put(ctx, "k", "new")
	require.NoError(t, err)
	events := (<-watch).Events
	require.Len(t, events, 1)
	require.Equal(t, "new", string(events[0].Kv.Value))
}

// followChanges subscribes to the changes of a cluster, and returns a function that waits for the next message.
func followChanges(ctx context.Context, t *testing.T, b bus.Bus, cluster uint64) func() *feedv1.Message {
	t.Helper()
	messages := make(chan bus.Message, 1000)
	_, err := b.Subscribe(bus.ChangesSubject(cluster), func(m bus.Message) { messages <- m }, func(bus.Cause) {})
	require.NoError(t, err)
	return func() *feedv1.Message {
		message := &feedv1.Message{}
		select {
		case m := <-messages:
			require.NoError(t, proto.Unmarshal(m.Payload, message))
		case <-ctx.Done():
			require.FailNow(t, "no message arrives on the bus")
		}
		require.EqualValues(t, 1, message.GetVersion())
		require.Equal(t, cluster, message.GetClusterId())
		require.NotZero(t, message.GetPublisher())
		require.NotZero(t, message.GetPublisherRun())
		require.True(t, message.GetHasLeader())
		return message
	}
}
