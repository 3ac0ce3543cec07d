package e2e

import (
	"fmt"
	"io"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// A read is charged for the keys that it holds, and not for the others in the index of its range.
func TestOnlyALargeRangeExceedsTheMemoryLimit(t *testing.T) {
	const batches, batchKeys = 170, 1000
	for name, start := range map[string]func(testing.TB, framework.Options) *framework.Cluster{
		"standalone": framework.Standalone, "split": framework.Split,
	} {
		sim.Run(t, name, func(t *testing.T) {
			options := onMembers(fmt.Sprint("--max-txn-ops=", batchKeys))
			c := start(t, options)
			members := harness.Members(c)
			killAll(t, c, members...)
			for _, name := range members {
				c.Redefine(name, func(p *runner.Process) { p.Env = append(slices.Clip(p.Env), "GOMEMLIMIT=64MiB") })
			}
			c.StartAll(t, members...)
			empty := overwrite(t, c)
			client, kv := c.Client(t), pb.NewKVClient(c.Conn(t, c.Endpoints()[0]))
			for batch := range batches {
				puts := make([]clientv3.Op, batchKeys)
				for i := range puts {
					puts[i] = clientv3.OpPut(fmt.Sprintf("k/%03d/%03d", batch, i), "v")
				}
				_, err := client.Txn(bounded(t)).Then(puts...).Commit()
				require.NoError(t, err)
			}
			last, err := client.Put(bounded(t), "k/last", "v")
			require.NoError(t, err)
			full := last.Header.GetRevision()

			byValue := func(revision, minModRevision int64) *pb.RangeRequest {
				return &pb.RangeRequest{
					Key: []byte("k/"), RangeEnd: []byte("k0"), SortTarget: pb.RangeRequest_VALUE,
					Revision: revision, MinModRevision: minModRevision,
				}
			}
			returns := func(what string, request *pb.RangeRequest, keys int) {
				response, err := kv.Range(bounded(t), request)
				if assert.NoError(t, err, what) {
					assert.Len(t, response.GetKvs(), keys, what)
				}
			}
			refused := func(what string, request *pb.RangeRequest) {
				_, err := kv.Range(bounded(t), request)
				assert.Equal(t, codes.ResourceExhausted, status.Code(err), what)
			}
			refused("all keys", byValue(0, 0))
			refused("a filter that all keys pass", byValue(0, 1))
			returns("before the keys were created", byValue(empty, 0), 0)
			returns("a filter that one key passes", byValue(0, full), 1)
			all := clientv3.OpGet("k/", clientv3.WithPrefix())
			_, err = client.Txn(bounded(t)).Else(all, all, all, all).Commit()
			require.NoError(t, err, "a large branch that is not taken")
			_, err = client.Txn(bounded(t)).Then(all, all, all, all).Commit()
			assert.Equal(t, codes.ResourceExhausted, status.Code(err), "a large branch that is taken")

			for batch := range batches {
				_, err := client.Delete(bounded(t), fmt.Sprintf("k/%03d/", batch), clientv3.WithPrefix())
				require.NoError(t, err)
			}
			refused("before the keys were deleted", byValue(full, 0))
			returns("after the keys were deleted", byValue(0, 0), 1)

			_, err = client.Txn(bounded(t)).Then(all, all, all, all).Commit()
			require.NoError(t, err, "a transaction of plain ranges")

			stream, err := kv.RangeStream(bounded(t), byValue(0, 0))
			for err == nil {
				_, err = stream.Recv()
			}
			assert.ErrorIs(t, err, io.EOF, "a stream")
		})
	}
}
