package edge

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/simtime"
)

// quick is a client that has a message, and may come again with what it says, before SendMsg returns.
type quick struct {
	grpc.ServerStream
	got func()
}

func (q quick) SendMsg(any) error { q.got(); return nil }

// A serializable read that a client makes once it has a part of a stream is answered from no earlier revision.
func TestAConnectionHasSeenWhatItIsSent(t *testing.T) {
	conn := &connection{}
	var seen int64
	stream := quick{got: func() { seen = conn.seen() }}
	require.NoError(t, New(Config{}).sendPart(stream, conn, 0, &consensusv1.StreamPart{Revision: 7}))
	require.EqualValues(t, 7, seen)
	require.NoError(t, New(Config{}).sendPart(stream, nil, 0, &consensusv1.StreamPart{Revision: 8}), "it came another way")
}

// hung is a client that does not read. The end of its stream ends SendMsg.
type hung struct {
	grpc.ServerStream
	ended chan struct{}
}

func (h hung) SendMsg(any) error { <-h.ended; return io.EOF }

// A snapshot that its client does not read any more is ended, and the node's stream with it. A range holds nothing, and may wait.
func TestAHungClientEndsItsSnapshot(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		for _, r := range New(Config{}).streamed() {
			stream, ended := hung{ended: make(chan struct{})}, make(chan error, 1)
			go func() { ended <- New(Config{}).sendPart(stream, nil, r.sendTimeout, &consensusv1.StreamPart{}) }()
			time.Sleep(time.Hour)
			if r.method == consensusv1.Method_METHOD_SNAPSHOT {
				require.Equal(t, codes.DeadlineExceeded, status.Code(<-ended))
			}
			require.Empty(t, ended)
			close(stream.ended)
			synctest.Wait()
		}
	})
}
