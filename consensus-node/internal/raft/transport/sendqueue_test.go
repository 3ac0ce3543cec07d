package transport

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
)

// After a drop Raft sends the large entry again, or a snapshot.
func TestOversizedMessageCausesNoDrops(t *testing.T) {
	const limit = 1 << 10
	small, large := &raftpb.Message{}, &raftpb.Message{Entries: []*raftpb.Entry{{Data: make([]byte, 2*limit)}}}
	q := newSendQueue(100, limit)
	q.reset(true)
	for range 3 {
		require.True(t, q.push(small))
		require.True(t, q.push(large), "behind a small message")
		require.True(t, q.push(small), "behind a large message")
		require.False(t, q.push(large), "the queue is bounded")
		require.Len(t, q.take(nil), 3)
	}
}
