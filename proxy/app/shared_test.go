package app_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// The only node stays at revision 5, and one connection has seen revision 9.
func TestAReaderThatIsAheadDelaysNoOther(t *testing.T) {
	eachBinding(t, func(t *testing.T, r *rig) {
		r.addNodes(1)
		r.ready()
		var waiting atomic.Int32
		r.nodes[0].on(func(call *consensusv1.Call) (*consensusv1.Answer, bool) {
			switch {
			case call.GetMethod() == consensusv1.Method_METHOD_PUT:
				return ok(&pb.PutResponse{}, 9), true
			case call.GetMethod() != consensusv1.Method_METHOD_RANGE:
				return nil, false
			case call.GetMinRevision() > 5:
				waiting.Add(1)
				return nil, true
			}
			return ok(&pb.RangeResponse{}, 5), true
		})
		ahead, request := pb.NewKVClient(r.client), &pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte("b"), Serializable: true}
		_, err := ahead.Put(t.Context(), &pb.PutRequest{Key: []byte("a")})
		require.NoError(t, err)

		var reading sync.WaitGroup
		defer reading.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), within)
		defer cancel()
		readAhead := func() {
			reading.Go(func() {
				_, err := ahead.Range(ctx, request)
				assert.Error(t, err, "its connection must not go back in revision")
			})
		}
		for sent := range int32(2) { // one alone, and one shared
			readAhead()
			require.Eventually(t, func() bool { return waiting.Load() > sent }, within, time.Millisecond)
		}
		readAhead()
		_, err = pb.NewKVClient(r.proxy.Client()).Range(ctx, request)
		require.NoError(t, err)
	})
}
