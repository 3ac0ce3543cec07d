package app_test

import (
	"context"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/base/host"
)

// The only node has lost its leader and stays at revision 5, and one connection has seen revision 9.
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

		r.world.update(func(topology *consensusv1.Topology) { topology.Leader = 0 })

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

// JSON clients often open a connection per call, so they read each other's writes while a leader can supply those.
func TestJSONClientsShareTheirRevisionOnlyWithALeader(t *testing.T) {
	eachBinding(t, func(t *testing.T, r *rig) {
		r.addNodes(1)
		r.ready()
		var asked atomic.Int64
		r.nodes[0].on(func(call *consensusv1.Call) (*consensusv1.Answer, bool) {
			if call.GetMethod() == consensusv1.Method_METHOD_RANGE {
				asked.Store(call.GetMinRevision())
				return ok(&pb.RangeResponse{}, 5), true
			}
			return ok(&pb.PutResponse{}, 9), call.GetMethod() == consensusv1.Method_METHOD_PUT
		})
		post := func(over *http.Transport, path string) (minRevision int64) {
			url := "http://" + r.proxy.Addresses()[0].String() + "/v3/kv/" + path
			request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, strings.NewReader(`{"key":"YQ==","serializable":true}`))
			require.NoError(t, err)
			response, err := over.RoundTrip(request)
			require.NoError(t, err)
			defer response.Body.Close()
			body, _ := io.ReadAll(response.Body)
			require.Equal(t, http.StatusOK, response.StatusCode, string(body))
			return asked.Load()
		}
		writer, others := &http.Transport{DialContext: host.Current().Dial, MaxConnsPerHost: 1}, newTransport()
		defer writer.CloseIdleConnections()
		post(writer, "put")
		require.EqualValues(t, 9, post(others, "range"))
		r.world.update(func(topology *consensusv1.Topology) { topology.Leader = 0 })
		require.Eventually(t, func() bool { return post(others, "range") == 0 }, within, 10*time.Millisecond)
		require.EqualValues(t, 9, post(writer, "range"))
	})
}
