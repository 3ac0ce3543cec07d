package edge

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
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
	require.NoError(t, New(Config{}).sendPart(stream, conn, &consensusv1.StreamPart{Revision: 7}))
	require.EqualValues(t, 7, seen)
	require.NoError(t, New(Config{}).sendPart(stream, nil, &consensusv1.StreamPart{Revision: 8}), "it came another way")
}
