package raftnode

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
)

func TestCutTarget(t *testing.T) {
	var entries []*raftpb.Entry
	for i := uint64(1); i <= 100; i++ {
		entries = append(entries, &raftpb.Entry{Index: &i, Term: new(uint64(1)), Data: make([]byte, 1000-entryOverhead)})
	}
	for name, tc := range map[string]struct {
		count, catchUp, bytes, durable uint64
		kept, everywhere               uint64
		sending                        map[uint64]uint64
		want                           uint64
	}{
		"too few":                      {count: 50, catchUp: 60, bytes: 1 << 20, durable: 100, want: 0},
		"keeps what may be caught up":  {count: 50, catchUp: 20, bytes: 1 << 20, durable: 100, want: 80},
		"not above the durable index":  {count: 50, catchUp: 20, bytes: 1 << 20, durable: 33, want: 33},
		"a snapshot is in transit":     {count: 50, catchUp: 20, bytes: 1 << 20, durable: 100, sending: map[uint64]uint64{2: 70}, want: 70},
		"a snapshot is starting":       {count: 50, catchUp: 20, bytes: 1 << 20, durable: 100, sending: map[uint64]uint64{2: 0}, want: 0},
		"the next snapshot waits":      {count: 50, catchUp: 20, bytes: 1 << 20, durable: 100, sending: map[uint64]uint64{2: nothingHeld}, want: 80},
		"too many bytes":               {count: 500, catchUp: 500, bytes: 60_000, durable: 100, want: 70},
		"too many bytes for snapshots": {count: 500, catchUp: 500, bytes: 60_000, durable: 100, sending: map[uint64]uint64{2: 3}, want: 70},
		"more than is kept":            {count: 500, catchUp: 500, kept: 30_000, bytes: 120_000, durable: 100, want: 85},
		"more, but snapshots are sent": {count: 500, catchUp: 500, kept: 30_000, bytes: 120_000, durable: 100, sending: map[uint64]uint64{2: 3}, want: 0},
		"too many bytes, not durable":  {count: 500, catchUp: 500, bytes: 60_000, durable: 10, want: 10},
		"every member has them":        {count: 500, catchUp: 500, bytes: 1 << 20, durable: 100, everywhere: 90, want: 90},
		"all have them, not durable":   {count: 500, catchUp: 500, bytes: 1 << 20, durable: 80, everywhere: 90, want: 80},
		"all have too few for a cut":   {count: 500, catchUp: 500, bytes: 1 << 20, durable: 100, everywhere: 60, want: 0},
		"too few of them are durable":  {count: 500, catchUp: 500, bytes: 1 << 20, durable: 60, everywhere: 90, want: 0},
	} {
		t.Run(name, func(t *testing.T) {
			state := &testState{}
			state.durable.Index = tc.durable
			n, err := New(Config{
				ID: 1, Log: &testLog{}, Entries: entries, Applied: 100,
				ConfState:     &raftpb.ConfState{Voters: []uint64{1, 2}},
				SnapshotCount: tc.count, CatchUpEntries: tc.catchUp, LogBytesKept: tc.kept, LogBytesMax: tc.bytes,
			})
			require.NoError(t, err)
			n.applier = state
			if tc.sending != nil {
				n.loop.sends.sending = tc.sending
			}
			n.loop.everywhere = tc.everywhere
			base, _, bytes := n.storage.extent()
			require.Equal(t, tc.want, n.loop.cutTarget(base, bytes))
		})
	}
}

// A member that lacks only the latest write must not need a snapshot, however large that write is.
func TestLogKeepsAnEntryAboveItsLimit(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const kept = 64 << 10
		c := newCluster(t, 1, 3, func(cfg *Config) { cfg.LogBytesKept = kept })
		c.mustPut("a")
		c.agree()
		leader := c.leader()
		away := c.members[leader.id%3]
		write := func() {
			c.mustPut(strings.Repeat("x", 2*kept))
			c.mustPut("z")
			time.Sleep(5 * testTick)
		}
		require.NoError(t, away.crash())
		write()
		away.start(nil)
		c.agree()
		require.Zero(t, away.state.installs)

		require.NoError(t, away.crash())
		for range 4 {
			write()
		}
		_, _, bytes := leader.node.storage.extent()
		require.Less(t, int(bytes), 3*kept, "the log keeps one such entry")
	})
}

// While all members keep up each keeps little. What one lacks the others keep, followers too: any of them may come to lead.
func TestLogKeepsWhatAMemberLacks(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const kept = 1 << 20
		c := newCluster(t, 1, 3, func(cfg *Config) { cfg.LogBytesKept = kept })
		write := func() {
			for range 32 {
				c.mustPut(strings.Repeat("x", kept/64))
			}
			c.mustPut("z")
			time.Sleep(5 * testTick)
		}
		held := func(m *member) int {
			_, _, bytes := m.node.storage.extent()
			return int(bytes)
		}
		write()
		for _, m := range c.members {
			require.Less(t, held(m), kept/8, "member %d", m.id)
		}

		leader := c.leader()
		away, follower := c.members[leader.id%3], c.members[(leader.id+1)%3]
		require.NoError(t, away.crash())
		write()
		require.Greater(t, held(leader), kept/2)
		require.Greater(t, held(follower), kept/2)

		require.NoError(t, leader.crash())
		away.start(nil)
		c.mustPut("y")
		leader.start(nil)
		c.agree()
		require.Zero(t, away.state.installs)
		time.Sleep(5 * testTick)
		require.Less(t, held(follower), kept/8)
	})
}
