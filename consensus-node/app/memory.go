package app

import (
	"math"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/services/memory"
)

// Deletions that need more than 1/deletionShare of the memory limit are committed one at a time.
const deletionShare = 8

// trackMemory reports the node's buffers to the budget. They never wait for it, because Raft and apply must not depend
// on how fast clients read.
func (n *Node) trackMemory() {
	memory := n.deps.Memory
	memory.Track("raft_log", n.raft.LogBytes)
	memory.Track("proposals", func() int64 { return int64(n.packer.BacklogBytes()) })
	memory.Track("unsaved_writes", n.disk.Store.PendingBytes)
	memory.Track("compression", n.disk.Store.CompressionBytes)
	memory.Track("feed_history", n.ring.Bytes)
	memory.Track("answers", n.server.AnswerBytes)
}

// feedBufferBytes returns --feed-buffer-bytes. The default shrinks with the budget.
func (n *Node) feedBufferBytes() int {
	if n.cfg.FeedBufferBytes == defaultFeedBuffer {
		const least = 1 << 20
		return max(n.deps.Memory.Scale(defaultFeedBuffer), least)
	}
	return int(n.cfg.FeedBufferBytes)
}

// logBytesKept returns how many bytes of entries the log may keep in memory for members that lag.
func logBytesKept(memory *memory.Budget) uint64 {
	return uint64(memory.Scale(raftnode.DefaultLogBytesKept))
}

// logBytesMax returns how many bytes of entries the log may keep in memory for a member that is receiving a
// snapshot. If the member needs a second snapshot, the log may keep four times as much, which is half of the
// budget. A result of 0 selects the log's default.
func logBytesMax(memory *memory.Budget) uint64 {
	const share, most = 8, 256 << 20
	if memory.Limit() == math.MaxInt64 {
		return 0
	}
	return max(uint64(min(memory.Size()/share, most)), logBytesKept(memory))
}
