package watch

import (
	"runtime"
	"testing"
	"weak"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/proxy/internal/wire"
)

// A revision that goes out in fragments is large, and its watch may be idle for days after it.
func TestFragmentsAreLetGoOnceSent(t *testing.T) {
	limits := Limits{ResponseBytes: 300, FragmentBytes: 300, BufferBytes: 4000}
	c := NewCore(limits, unlimited{}, func() uint64 { return 1 })
	c.Request(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
		CreateRequest: &pb.WatchCreateRequest{Key: []byte("a"), Fragment: true},
	}})
	c.BarrierDone(1, Barrier{Header: wire.Header{ClusterID: 1, Revision: 9}})
	reg := c.Take().Register[0]
	large := events(t, "10 a:150 a:150 a:150")
	whole, data := weak.Make(large), weak.Make(&large.Bytes(0, 1)[0])
	c.Deliver(reg.Watch, reg.ID, 9, 10, large)
	fragments := 0
	for r, ok := c.Next(); ok; r, ok = c.Next() {
		fragments += len(r.Parts)
	}
	require.Equal(t, 3, fragments)
	runtime.GC()
	require.Nil(t, whole.Value(), "the watch keeps it")
	require.Nil(t, data.Value(), "the stream keeps its fragments")
	runtime.KeepAlive(c)
}
