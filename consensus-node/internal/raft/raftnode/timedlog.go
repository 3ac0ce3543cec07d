package raftnode

import (
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/outlier"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/wal"
)

// writeTimePerByte is not counted as latency, so that a member that catches up with large writes does not
// look slow. It corresponds to 50 MB/s.
const writeTimePerByte = 20 * time.Nanosecond

// timedLog measures the latency of a Log's syncs. Its other calls count only while they hang.
type timedLog struct {
	log Log
	now func() time.Duration

	mu    sync.Mutex
	timer outlier.Timer
}

func (t *timedLog) Append(entries []*raftpb.Entry, hs *raftpb.HardState, sync bool) error {
	t.begin(storedBytes(entries))
	defer t.end(sync)
	return t.log.Append(entries, hs, sync)
}

func (t *timedLog) RecordSnapshot(m wal.SnapshotRecord) error {
	t.begin(0)
	defer t.end(true)
	return t.log.RecordSnapshot(m)
}

func (t *timedLog) Release(index uint64) error {
	t.begin(0)
	defer t.end(false)
	return t.log.Release(index)
}

func (t *timedLog) Confirm() error {
	t.begin(0)
	defer t.end(false)
	return t.log.Confirm()
}

func (t *timedLog) begin(bytes int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.timer.Begin(t.now() + time.Duration(bytes)*writeTimePerByte)
}

func (t *timedLog) end(synced bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if synced {
		t.timer.End(t.now())
	} else {
		t.timer.Cancel()
	}
}

func (t *timedLog) latency(now time.Duration) outlier.Latency {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.timer.Latency(now)
}

func (t *timedLog) waiting(now time.Duration) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.timer.Waiting(now)
}
