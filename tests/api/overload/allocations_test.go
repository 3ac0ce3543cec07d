//go:build !race

package overload

import (
	"fmt"
	"math"
	"runtime"
	"runtime/debug"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/tests/internal/dial"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// allocations is the number of objects and bytes that one call allocates.
type allocations struct{ objects, bytes uint64 }

// A caller prepares the client with the given number, and returns the function that makes one of its calls.
type caller func(t *testing.T, conn *grpc.ClientConn, client int) func() error

// allocationBounds covers all processes of a cluster with three voters, and the client. The bounds are just
// above the measured values, which -v prints. A commit that raises one must give the reason.
var allocationBounds = []struct {
	name              string
	caller            caller
	standalone, split allocations
}{
	{"put", putCaller, allocations{223, 22_100}, allocations{235, 25_900}},
	{"get", getCaller, allocations{183, 14_700}, allocations{190, 16_200}},
	{"transaction", updateCaller, allocations{248, 24_700}, allocations{260, 28_900}},
	{"put with 10 events", watchedPutCaller, allocations{447, 48_600}, allocations{466, 53_300}},
	{"keepalive", keepAliveCaller, allocations{66, 4000}, allocations{66, 4100}},
}

// In simulated time, the machine's load changes neither the periodic work nor the timers that end batches.
func TestAllocationsOfACall(t *testing.T) {
	for shape, start := range map[string]func(testing.TB, framework.Options) *framework.Cluster{
		"standalone": framework.StandaloneCluster, "split": framework.Split,
	} {
		sim.Run(t, shape, func(t *testing.T) {
			debug.SetMemoryLimit(math.MaxInt64)
			debug.SetGCPercent(-1) // a collection would empty the pools
			c := start(t, framework.Options{})
			time.Sleep(10 * time.Second) // the cluster raises its feature level and assigns the leases
			endpoint := c.Endpoints()[0]
			if shape == "standalone" {
				endpoint = leaderOf(t, c)
			}
			plain := grpc.WithDefaultCallOptions(grpc.ForceCodec(plainCodec{}))
			conn, err := grpc.NewClient(dial.Target(framework.HostPort(t, endpoint)), dial.Option(), plain,
				grpc.WithTransportCredentials(insecure.NewCredentials()))
			require.NoError(t, err)
			defer conn.Close()
			for _, row := range allocationBounds {
				bound := row.split
				if shape == "standalone" {
					bound = row.standalone
				}
				got := measureAllocations(t, conn, row.caller)
				t.Logf("%s, %s: %d objects, %d bytes", shape, row.name, got.objects, got.bytes)
				assert.LessOrEqual(t, got.objects, bound.objects, "objects of a %s", row.name)
				assert.LessOrEqual(t, got.bytes, bound.bytes, "bytes of a %s", row.name)
			}
		})
	}
}

// plainCodec lacks the checks of the tests' usual codec, whose allocations would count too.
type plainCodec struct{}

func (plainCodec) Name() string                  { return "proto" }
func (plainCodec) Marshal(v any) ([]byte, error) { return proto.Marshal(v.(proto.Message)) }
func (plainCodec) Unmarshal(data []byte, v any) error {
	return proto.Unmarshal(data, v.(proto.Message))
}

func leaderOf(t *testing.T, c *framework.Cluster) string {
	t.Helper()
	for _, endpoint := range c.Endpoints() {
		if metric(t, endpoint, "etcd_server_is_leader") == 1 {
			return endpoint
		}
	}
	require.FailNow(t, "the cluster has no leader")
	return ""
}

// measureAllocations returns the lowest result of several samples, because buffers grow during some.
func measureAllocations(t *testing.T, conn *grpc.ClientConn, prepare caller) allocations {
	t.Helper()
	const clients, rounds, samples = 100, 5, 5
	calls := make([]func() error, clients)
	for client := range calls {
		calls[client] = prepare(t, conn, client)
	}
	runtime.GC()
	awaitNextSecond()
	least := allocations{math.MaxUint64, math.MaxUint64}
	for range samples {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for range rounds {
			var group errgroup.Group
			for _, call := range calls {
				group.Go(call)
			}
			require.NoError(t, group.Wait())
		}
		awaitNextSecond()
		runtime.ReadMemStats(&after)
		least.objects = min(least.objects, (after.Mallocs-before.Mallocs)/(clients*rounds))
		least.bytes = min(least.bytes, (after.TotalAlloc-before.TotalAlloc)/(clients*rounds))
	}
	return least
}

// awaitNextSecond gives each sample the same periodic work, and one commit of its writes to each database.
func awaitNextSecond() {
	time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second + 5*time.Millisecond)))
}

func smallPut(key []byte, client int) *pb.PutRequest {
	const valueBytes = 256
	return &pb.PutRequest{Key: key, Value: noise()[client*valueBytes:][:valueBytes]}
}

func putCaller(t *testing.T, conn *grpc.ClientConn, client int) func() error {
	request := smallPut(item(client), client)
	return func() error {
		_, err := pb.NewKVClient(conn).Put(t.Context(), request)
		return err
	}
}

func getCaller(t *testing.T, conn *grpc.ClientConn, client int) func() error {
	require.NoError(t, putCaller(t, conn, client)())
	request := &pb.RangeRequest{Key: item(client)}
	return func() error {
		_, err := pb.NewKVClient(conn).Range(t.Context(), request)
		return err
	}
}

// updateCaller updates a key as kube-apiserver does.
func updateCaller(t *testing.T, conn *grpc.ClientConn, client int) func() error {
	key := fmt.Append(nil, "/registry/pods/default/", client)
	known := &pb.Compare_ModRevision{}
	request := &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: key, Target: pb.Compare_MOD, TargetUnion: known}},
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: smallPut(key, client)}}},
		Failure: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key}}}},
	}
	return func() error {
		response, err := pb.NewKVClient(conn).Txn(t.Context(), request)
		assert.True(t, response.GetSucceeded())
		known.ModRevision = response.GetHeader().GetRevision()
		return err
	}
}

func watchedPutCaller(t *testing.T, conn *grpc.ClientConn, client int) func() error {
	const watches = 10
	stream, err := pb.NewWatchClient(conn).Watch(t.Context())
	require.NoError(t, err)
	receiveAll := func() error {
		for range watches {
			if _, err := stream.Recv(); err != nil {
				return err
			}
		}
		return nil
	}
	create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: item(client)}}
	for range watches {
		require.NoError(t, stream.Send(&pb.WatchRequest{RequestUnion: create}))
	}
	require.NoError(t, receiveAll())
	put := putCaller(t, conn, client)
	return func() error {
		if err := put(); err != nil {
			return err
		}
		return receiveAll()
	}
}

func keepAliveCaller(t *testing.T, conn *grpc.ClientConn, _ int) func() error {
	leases := pb.NewLeaseClient(conn)
	lease, err := leases.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{TTL: 3600})
	require.NoError(t, err)
	stream, err := leases.LeaseKeepAlive(t.Context())
	require.NoError(t, err)
	request := &pb.LeaseKeepAliveRequest{ID: lease.GetID()}
	return func() error {
		if err := stream.Send(request); err != nil {
			return err
		}
		_, err := stream.Recv()
		return err
	}
}
