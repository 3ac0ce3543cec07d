package raftnode

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3/raftpb"
)

// A member added with an empty directory to a cluster with a truncated log receives a snapshot and
// then the log, while writes continue.
func TestNewMemberCatchesUpBySnapshot(t *testing.T) {
	for name, typ := range map[string]raftpb.ConfChangeType{
		"voter": raftpb.ConfChangeAddNode, "learner": raftpb.ConfChangeAddLearnerNode,
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				c := newCluster(t, 1, 3, shortLog)
				for i := range 60 {
					c.mustPut(fmt.Sprint("v", i))
					time.Sleep(20 * time.Millisecond)
				}
				_, _, base := c.leader().log.counts()
				require.Greater(t, base, uint64(3), "the log no longer holds the first members")

				_, err := c.leader().node.ProposeConfChange(t.Context(), &raftpb.ConfChange{Type: typ.Enum(), NodeId: new(uint64(4))})
				require.NoError(t, err)
				added := c.add(4)
				added.start(nil)
				for i := range 40 {
					c.mustPut(fmt.Sprint("w", i))
					time.Sleep(5 * time.Millisecond)
				}
				require.Len(t, c.agree().Rows, 100)
				require.Positive(t, added.state.installs)
				require.Equal(t, typ == raftpb.ConfChangeAddLearnerNode, added.node.Status().Learner)
				if typ == raftpb.ConfChangeAddNode {
					require.Contains(t, added.state.snapshot().confState().GetVoters(), uint64(4))
				}

				require.NoError(t, added.crash())
				added.start(nil)
				c.mustPut("z")
				require.Len(t, c.agree().Rows, 101)
			})
		})
	}
}

// sends records snapshot transfers on a network that loses or stalls them.
type sends struct {
	mu    sync.Mutex
	at    []time.Time
	ended []error // contexts of those that stood still
}

func (s *sends) times() []time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append([]time.Time(nil), s.at...)
}

// A lost snapshot is retried with growing backoff, and arrives once the network allows it.
func TestLostSnapshotsAreSentAgainAfterPauses(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newCluster(t, 1, 3, shortLog)
		away := aside(t, c)
		var tried sends
		c.net.set(func() {
			c.net.dbSnapshot = func(context.Context) error {
				tried.mu.Lock()
				defer tried.mu.Unlock()
				tried.at = append(tried.at, time.Now())
				return errors.New("the connection broke")
			}
		})
		away.start(nil)
		time.Sleep(20 * time.Second)
		at := tried.times()
		require.GreaterOrEqual(t, len(at), 5)
		require.LessOrEqual(t, len(at), 7)
		for i := 1; i < len(at); i++ {
			require.GreaterOrEqual(t, at[i].Sub(at[i-1]), snapshotBackoff.Delay(i-1))
		}
		c.mustPut("y") // the others go on meanwhile
		c.net.set(func() { c.net.dbSnapshot = nil })
		time.Sleep(snapshotBackoff.Max)
		c.mustPut("z")
		require.Len(t, c.agree().Rows, 63)
	})
}

// Members that refuse snapshots, however many, do not delay another member's snapshot during their
// retry backoff.
func TestRefusedSnapshotsHoldUpNobodyElse(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newCluster(t, 1, 7, shortLog)
		c.mustPut("a")
		leader := c.leader()
		away := slices.DeleteFunc(slices.Clone(c.members), func(m *member) bool { return m == leader })[:3]
		for _, m := range away {
			require.NoError(t, m.crash())
		}
		for i := range 60 {
			c.mustPut(fmt.Sprint("v", i))
			time.Sleep(20 * time.Millisecond)
		}
		refusing, other := away[:snapshotSendersMax], away[snapshotSendersMax]
		c.net.set(func() { c.net.refuses = map[uint64]bool{refusing[0].id: true, refusing[1].id: true} })
		for _, m := range refusing {
			m.start(nil)
		}
		time.Sleep(snapshotBackoff.Max) // the pauses have become long
		other.start(nil)
		time.Sleep(time.Second)
		require.Equal(t, leader, c.leader())
		require.Len(t, other.state.snapshot().Rows, 61)
		c.net.set(func() { c.net.refuses = nil })
		time.Sleep(snapshotBackoff.Max)
		require.Len(t, c.agree().Rows, 61)
	})
}

func TestSnapshotPause(t *testing.T) {
	require.Equal(t, snapshotBackoff.First, snapshotBackoff.Delay(0))
	require.Equal(t, 4*snapshotBackoff.First, snapshotBackoff.Delay(2))
	require.Equal(t, snapshotBackoff.Max, snapshotBackoff.Delay(1000))
}

// A leader deposed while sending a snapshot aborts it, freeing the receiver for the next leader's.
func TestDeposedLeaderStopsSending(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newCluster(t, 1, 3, shortLog)
		away := aside(t, c)
		var tried sends
		c.net.set(func() {
			c.net.dbSnapshot = func(ctx context.Context) error {
				tried.mu.Lock()
				tried.at = append(tried.at, time.Now())
				tried.mu.Unlock()
				<-ctx.Done()
				tried.mu.Lock()
				defer tried.mu.Unlock()
				tried.ended = append(tried.ended, ctx.Err())
				return ctx.Err()
			}
		})
		old := c.leader()
		away.start(nil)
		for len(tried.times()) == 0 {
			time.Sleep(10 * time.Millisecond)
		}
		c.net.set(func() { c.net.dbSnapshot = nil })
		var to uint64
		for _, m := range c.members {
			if m != old && m != away {
				to = m.id
			}
		}
		require.NoError(t, old.node.TransferLeader(t.Context(), to))
		synctest.Wait()
		tried.mu.Lock()
		ended := len(tried.ended)
		tried.mu.Unlock()
		require.Equal(t, 1, ended, "the deposed leader still sends")
		c.mustPut("z")
		require.Len(t, c.agree().Rows, 62)
		require.Equal(t, 1, away.state.installs)
	})
}

// One snapshot is enough, however much is written during the transfer. The log is retained until
// the member has all later entries, which are more than raft keeps in flight.
func TestOneSnapshotIsEnoughUnderWrites(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newCluster(t, 1, 3, func(cfg *Config) { cfg.LogBytesKept = 1 << 20 })
		c.mustPut("a")
		away := c.members[c.leader().id%3]
		require.NoError(t, away.crash())
		large := strings.Repeat("x", messageBytesMax)
		write := func(bytes int) {
			for range bytes / len(large) {
				c.mustPut(large)
			}
		}
		write(4 << 20)
		time.Sleep(2 * testTick) // the log is cut
		_, _, base := c.leader().log.counts()
		require.Greater(t, base, away.log.durable.last())

		held := make(chan struct{})
		c.net.set(func() { c.net.held = held })
		away.start(nil)
		<-held
		write(2 * inflightBytesMax)
		c.net.set(func() { c.net.held, c.net.faults = nil, faults{} }) // in order: what overtakes is sent again
		gate := make(chan struct{})
		away.log.hold(gate)
		close(held)
		time.Sleep(3 * testTick) // the leader looks at its log before the member has written what is in flight
		installed := away.state.snapshot().Index
		away.log.hold(nil)
		close(gate)
		require.Greater(t, installed, base)
		c.mustPut("z")
		c.agree()
		require.Equal(t, 1, away.state.installs)

		time.Sleep(2 * testTick)
		_, _, base = c.leader().log.counts()
		require.Greater(t, base, uint64(2*inflightBytesMax/len(large)), "then it is cut")
	})
}

// The log is kept for a member for as long as that comes nearer to its end, and for a while after.
func TestTheLogIsKeptForWhoGains(t *testing.T) {
	const most = 10
	c := catchUp{index: 100, lacks: math.MaxUint64, ticks: most}
	applied, match := uint64(1000), uint64(100)
	for range 20 * most {
		applied, match = applied+10, match+11
		c = c.tick(applied, Peer{Match: match, Active: true}, most)
		require.Positive(t, c.ticks)
	}
	for range most {
		applied, match = applied+10, match+10
		c = c.tick(applied, Peer{Match: match, Active: true}, most)
	}
	require.Zero(t, c.ticks)
}

// A snapshot is sent unthrottled if nothing can be committed until it arrives.
func TestASnapshotThatWritesWaitForIsUrgent(t *testing.T) {
	for _, c := range []struct {
		size   int
		dies   bool // another member crashes during the transfer
		urgent bool
	}{{1, false, true}, {3, false, false}, {3, true, true}, {4, true, false}} {
		bubble(t, func(t *testing.T) {
			cluster := newCluster(t, 1, c.size, shortLog)
			for i := range 60 {
				cluster.mustPut(fmt.Sprint("v", i))
			}
			time.Sleep(2 * testTick) // the log is cut
			leader := cluster.leader()
			added := uint64(c.size) + 1
			add := &raftpb.ConfChange{Type: raftpb.ConfChangeAddNode.Enum(), NodeId: &added}
			_, err := leader.node.ProposeConfChange(t.Context(), add)
			require.NoError(t, err)
			held := make(chan struct{})
			cluster.net.set(func() { cluster.net.held = held })
			cluster.add(added).start(nil)
			<-held
			if c.dies {
				require.NoError(t, cluster.members[leader.id%uint64(c.size)].crash())
			}
			time.Sleep(25 * testTick)
			cluster.net.set(func() { cluster.net.held = nil })
			close(held)
			cluster.mustPut("z")
			cluster.net.set(func() { require.Equal(t, []bool{c.urgent}, cluster.net.urgent, "%+v", c) })
		})
	}
}

// More than the log may hold is written during a snapshot transfer. The member then needs a second
// snapshot, which must be faster.
func TestASecondSnapshotIsUrgent(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := newCluster(t, 1, 3, func(cfg *Config) { cfg.LogBytesKept, cfg.LogBytesMax = 1<<20, 4<<20 })
		c.mustPut("a")
		away := c.members[c.leader().id%3]
		require.NoError(t, away.crash())
		write := func() {
			for range 8 << 20 / messageBytesMax {
				c.mustPut(strings.Repeat("x", messageBytesMax))
			}
			time.Sleep(2 * testTick) // the log is cut
		}
		write()
		held := make(chan struct{})
		c.net.set(func() { c.net.held = held })
		away.start(nil)
		<-held
		write()
		c.net.set(func() { // the second is lost once
			c.net.dbSnapshot = func(context.Context) error {
				c.net.set(func() { c.net.dbSnapshot = nil })
				return errors.New("lost")
			}
		})
		held <- struct{}{}
		<-held // as much is written again, and the log holds it now
		write()
		c.net.set(func() { c.net.held = nil })
		close(held)
		c.mustPut("z")
		c.agree()
		c.net.set(func() { require.Equal(t, []bool{false, true}, c.net.urgent) })
	})
}
