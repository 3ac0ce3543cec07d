package migrate

import (
	"context"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// A client that lists both sites writes a lock's key to the primary, and may look for the holder on the standby.
func TestALaggingStandbyDoesNotHideTheHolderOfALock(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		m := between(member(t), member(t))
		m.source.put(t, "other", "", 0)
		m.runStandby(t).stop(t)
		m.source.put(t, "lock/holder", "", 0)
		own := m.source.put(t, "lock/waiter", "", 0)
		search := func(change func(*pb.RangeRequest)) (*pb.RangeResponse, error) {
			request := &pb.RangeRequest{
				Key: []byte("lock/"), RangeEnd: []byte("lock0"), MaxCreateRevision: own - 1, Limit: 1,
				SortTarget: pb.RangeRequest_CREATE, SortOrder: pb.RangeRequest_DESCEND,
			}
			change(request)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			return m.target.Range(ctx, request)
		}
		_, err := search(func(*pb.RangeRequest) {})
		require.Equal(t, codes.Unavailable, status.Code(err), "a client retries that at its next endpoint")

		for name, change := range map[string]func(*pb.RangeRequest){
			"serializable":       func(r *pb.RangeRequest) { r.Serializable = true },
			"at a revision":      func(r *pb.RangeRequest) { r.Revision = own - 2 },
			"a reached revision": func(r *pb.RangeRequest) { r.MaxCreateRevision = own - 2 },
			"no real limit":      func(r *pb.RangeRequest) { r.MaxCreateRevision = math.MaxInt64 },
			"a list":             func(r *pb.RangeRequest) { r.Limit = 0 },
		} {
			_, err := search(change)
			require.NoError(t, err, name)
		}

		m.standby(t, "run")
		holders, err := search(func(*pb.RangeRequest) {})
		require.NoError(t, err)
		require.Equal(t, "lock/holder", string(holders.GetKvs()[0].GetKey()))
	})
}
