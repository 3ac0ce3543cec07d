package trace

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/relay"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

const (
	lateDelivery = "deliver etcdserverpb.Watch"
	watchID      = 7
)

// watcher is a watch of the prefix "traced" whose client buffers only 64 KiB.
type watcher struct{ pb.Watch_WatchClient }

func (r *rig) watch(t *testing.T, start int64) watcher {
	t.Helper()
	client := r.ClientWith(t, []grpc.DialOption{grpc.WithStaticStreamWindowSize(64 << 10)}, r.ClientURL(r.proxy))
	stream, err := pb.NewWatchClient(client.ActiveConnection()).Watch(t.Context())
	require.NoError(t, err)
	create := &pb.WatchCreateRequest{
		Key: []byte(key), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(key)), StartRevision: start, WatchId: watchID,
	}
	require.NoError(t, stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}))
	created, err := stream.Recv()
	require.NoError(t, err)
	require.True(t, created.Created)
	return watcher{stream}
}

// read reads a number of events, with a pause before each response.
func (w watcher) read(t *testing.T, events int, pause time.Duration) {
	t.Helper()
	for events > 0 {
		time.Sleep(pause)
		response, err := w.Recv()
		require.NoError(t, err)
		events -= len(response.Events)
	}
}

// fill writes keys from "traced/0" on.
func (r *rig) fill(t *testing.T, keys, valueBytes int) {
	t.Helper()
	for i := range keys {
		_, err := r.client.Put(bounded(t), fmt.Sprint(key, "/", i), strings.Repeat("secret", valueBytes/6))
		require.NoError(t, err)
	}
}

// blames finds the one late delivery of a key, which must name the stage and its member. It returns the root span, and
// a span of that stage.
func (r *rig) blames(t *testing.T, written, stage, member string) (root, cause span) {
	t.Helper()
	root = only(t, named(search(r.collector.all(), "holdfast.key", written), lateDelivery))
	spans := r.collector.of(root.trace)
	t.Logf("\n%s", show(spans))
	has(t, root, ".longest_stage", stage, ".longest_stage.member", member, ".kept", "late",
		".watch.id", watchID, ".watch.key", key, "client.address", "127.0.0.1")
	require.Equal(t, "proxy", root.part())
	return root, having(spans, "holdfast.stage", stage)[0]
}

// explainsEvent writes one key. Its trace must name the stage, and last about as long as the watcher has waited.
func (r *rig) explainsEvent(t *testing.T, w watcher, stage, member string) (cause span) {
	t.Helper()
	r.put(t, key)
	written := time.Now()
	w.read(t, 1, 0)
	took := time.Since(written)
	root, cause := r.blames(t, key, stage, member)
	require.InEpsilon(t, took, root.end-root.start, 0.05)
	return cause
}

func (r *rig) pause(t *testing.T, name string, d time.Duration) {
	t.Helper()
	r.Kill(t, name, syscall.SIGSTOP)
	time.AfterFunc(d, func() { r.Signal(name, syscall.SIGCONT) })
}

func TestASlowReaderIsNamed(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ keys, valueBytes, bufferBytes int }{
		"buffered":        {40, 10_000, 16 << 20},
		"suspended":       {40, 50_000, 1 << 20},
		"one large event": {1, 500_000, 16 << 20},
	} {
		t.Run(name, func(t *testing.T) {
			eachShape(t, []string{rarely, fmt.Sprint("--watch-buffer-bytes=", c.bufferBytes)}, func(t *testing.T, r *rig) {
				prompt := r.client.Watch(t.Context(), key, clientv3.WithPrefix(), clientv3.WithCreatedNotify())
				require.True(t, (<-prompt).Created)
				slow := r.watch(t, 0)
				r.fill(t, c.keys, c.valueBytes)
				slow.read(t, c.keys, 400*time.Millisecond)
				r.blames(t, fmt.Sprint(key, "/", c.keys-1), "client_read", r.proxy)
				r.Stop(t)
				require.NotContains(t, r.collector.raw.String(), "secret")
			})
		})
	}
}

func TestALateEventNamesItsCause(t *testing.T) {
	t.Parallel()
	for name, scenario := range map[string]func(*testing.T, *rig, watcher){
		"split/a paused hub":             pausedHub,
		"split/a long pause of the hub":  longPausedHub,
		"split/a paused proxy":           pausedProxy,
		"split/a large response":         largeResponse,
		"split/a hub that is restarted":  restartedHub,
		"split/a lost bus":               lostBus,
		"split/a slow link from the hub": slowHubLink,
		"standalone/a lagging member":    laggingMember,
		"standalone/a hub that is left":  leftHub,
		"standalone/a paused hub":        pausedHubOfAnotherMember,
	} {
		sim.Run(t, name, func(t *testing.T) {
			r := newRig(t, strings.HasPrefix(name, "split"), []string{rarely, "--warning-unary-request-duration=100ms"})
			w := r.watch(t, 0)
			time.Sleep(3 * time.Second) // the hub has changed from a node's stream to the bus
			scenario(t, r, w)
		})
	}
}

func pausedHub(t *testing.T, r *rig, w watcher) {
	r.pause(t, "hub1", 2*time.Second)
	cause := r.explainsEvent(t, w, "hub", "hub1")
	has(t, cause, ".outcome", "stalled")
	require.Equal(t, "watch-hub", cause.service)
}

// The watch leaves the only hub after 2.5 s, and returns to it.
func longPausedHub(t *testing.T, r *rig, w watcher) {
	r.pause(t, "hub1", 5*time.Second)
	has(t, r.explainsEvent(t, w, "hub", "hub1"), ".outcome", "stalled")
}

// The later events wait in the hub, but only because the proxy has not taken the first ones.
func pausedProxy(t *testing.T, r *rig, w watcher) {
	r.client = r.ClientAt(t, r.ClientURL("proxy2"))
	r.pause(t, r.proxy, 2*time.Second)
	r.fill(t, 10, 100_000)
	w.read(t, 10, 0)
	r.blames(t, key+"/9", "transit", "hub1")
}

func largeResponse(t *testing.T, r *rig, w watcher) {
	const keys = 250
	r.fill(t, keys, 0)
	w.read(t, keys, 0)
	r.pause(t, "hub1", time.Second)
	_, err := r.client.Delete(bounded(t), key, clientv3.WithPrefix())
	require.NoError(t, err)
	w.read(t, keys, 0)
	late := named(r.collector.all(), lateDelivery)
	require.Len(t, late, 3)
	for i := range keys {
		has(t, only(t, search(late, "holdfast.key", fmt.Sprint(key, "/", i))), ".longest_stage", "hub")
	}
}

func restartedHub(t *testing.T, r *rig, w watcher) {
	r.Kill(t, "hub1", syscall.SIGKILL)
	r.put(t, key)
	time.Sleep(time.Second)
	r.Restart(t, "hub1")
	w.read(t, 1, 0)
	r.blames(t, key, "hub_change", "hub1")
}

// The put goes through another proxy, so only the node knows when it was written.
func lostBus(t *testing.T, r *rig, w watcher) {
	r.client = r.ClientAt(t, r.ClientURL("proxy2"))
	r.pause(t, "nats", 2*time.Second)
	r.explainsEvent(t, w, "bus", "hub1")
}

func slowHubLink(t *testing.T, r *rig, w watcher) {
	r.client = r.ClientAt(t, r.ClientURL("proxy2"))
	end := r.network.Inject(relay.Fault{From: r.proxy, To: "hub1", Delay: 400 * time.Millisecond})
	defer end()
	r.explainsEvent(t, w, "transit", "hub1")
}

// The bus of a standalone member is in memory, and carries what its node applies.
func laggingMember(t *testing.T, r *rig, w watcher) {
	slowDisks(2*slowSync, r.proxy)
	require.Equal(t, "consensus-node", r.explainsEvent(t, w, "apply_wait", r.proxy).component)
}

func leftHub(t *testing.T, r *rig, w watcher) {
	slowDisks(4*time.Second, r.proxy)
	r.explainsEvent(t, w, "hub_change", r.proxy)
}

// A replica with a stuck disk uses the hub of a voter, which can be paused without it.
func pausedHubOfAnotherMember(t *testing.T, r *rig, _ watcher) {
	r.proxy = "s4"
	r.Reserve(t, r.proxy)
	r.StartNew(t, r.proxy, "--replica=true")
	r.client = r.ClientAt(t, r.ClientURL(r.proxy))
	var deletes []clientv3.Op
	for i := range 32 { // these watches spread over all hubs
		watched := fmt.Sprint("spread/", i)
		r.put(t, watched)
		require.True(t, (<-r.client.Watch(t.Context(), watched, clientv3.WithCreatedNotify())).Created)
		deletes = append(deletes, clientv3.OpDelete(watched))
	}
	slowDisks(10*time.Second, r.proxy)
	r.put(t, "other")
	time.Sleep(6 * time.Second) // the watches leave after 2.5 s, and are balanced a second later
	slowDisks(world.SyncDefault, r.proxy)
	r.pause(t, r.followers[1], time.Second)
	_, err := r.client.Txn(bounded(t)).Then(deletes...).Commit()
	require.NoError(t, err)
	time.Sleep(15 * time.Second) // the stuck sync takes up to 20 s, and the replica cannot stop before it ends
	late := named(r.collector.all(), lateDelivery)
	require.NotEmpty(t, late)
	for _, root := range late {
		has(t, root, ".longest_stage", "hub", ".longest_stage.member", r.followers[1])
	}
}

func TestAWatchIsLateOnlyAfterItHasReplayedHistory(t *testing.T) {
	eachShape(t, []string{rarely}, func(t *testing.T, r *rig) {
		r.fill(t, 10, 50_000)
		time.Sleep(time.Second)
		w := r.watch(t, 1)
		w.read(t, 10, 400*time.Millisecond)
		require.Empty(t, named(r.collector.all(), lateDelivery))
		r.fill(t, 1, 500_000)
		w.read(t, 1, time.Second)
		r.blames(t, key+"/0", "client_read", r.proxy)
	})
}

func TestLateDeliveriesAreLimitedAndOneStreamHidesNoOther(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		r := newRig(t, true, nil)
		harness.EnableAuth(t, r.client, "secret")
		r.client = harness.Login(t, "root", "secret", r.ClientURL(r.proxy))
		for range 300 {
			require.True(t, (<-r.client.Watch(t.Context(), "busy", clientv3.WithCreatedNotify())).Created)
		}
		other := harness.Login(t, "root", "secret", r.ClientURL(r.proxy))
		require.True(t, (<-other.Watch(t.Context(), key, clientv3.WithCreatedNotify())).Created)
		r.pause(t, "hub1", 500*time.Millisecond)
		r.put(t, "busy")
		r.put(t, key)
		spans := r.collector.all()
		late := named(spans, lateDelivery)
		require.InDelta(t, 75, len(late), 5)
		has(t, only(t, search(late, "holdfast.key", key)), "user.name", "root")
		put := only(t, named(having(spans, "holdfast.key", "busy"), "etcdserverpb.KV/Put"))
		require.Less(t, len(r.collector.of(put.trace)), 30)
		links := search(late, "holdfast.key", "busy")[0].links
		require.True(t, slices.ContainsFunc(links, func(link string) bool { return strings.HasSuffix(link, put.trace) }))
	})
}
