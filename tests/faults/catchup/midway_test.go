package catchup

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// awaitTransfer waits until a node is receiving a snapshot.
func (s *system) awaitTransfer(t *testing.T, name string) {
	t.Helper()
	require.Eventually(t, func() bool { return len(s.snapshots(t, name)) > 0 }, waitTimeout, 5*time.Millisecond)
}

// fill writes more entries than a log keeps, and enough data for a snapshot to take several seconds
// at the minimum rate.
func fill(t *testing.T, client *clientv3.Client) {
	t.Helper()
	const count, size = 200, 40 << 10
	for i := range count {
		_, err := client.Put(bounded(t), fmt.Sprint("fill/", i), string(make([]byte, size)))
		require.NoError(t, err)
	}
}

// Killing the receiver, and then the leader, during a snapshot only delays it: the next attempt
// starts over, and the partial file is removed.
func TestKilledMidway(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		s := standalone(t, shortLogs("--snapshot-send-bytes-per-second", fmt.Sprint(1<<20))...)
		away := s.follower(t)
		client := s.ClientAt(t, s.others(away)...)
		s.strand(t, away, func() { fill(t, client) })

		s.Launch(t, away)
		s.awaitTransfer(t, away)
		s.Kill(t, away, syscall.SIGKILL)
		require.Len(t, s.snapshots(t, away), 1, "it was killed midway")
		require.Zero(t, s.installs(t, away))

		s.Launch(t, away)
		s.awaitTransfer(t, away)
		leader := s.leader(t)
		s.Kill(t, leader, syscall.SIGKILL)
		require.Zero(t, s.installs(t, away), "the leader was killed midway")
		// The third member sends it another one: the two are the majority, and writes go on once it is installed.
		require.Eventually(t, func() bool { return s.installs(t, away) > 0 }, waitTimeout, 20*time.Millisecond)
		s.AwaitReady(t, away)
		_, err := s.ClientAt(t, s.others(leader)...).Put(bounded(t), "after", "two")
		require.NoError(t, err)
		require.Empty(t, s.snapshots(t, away))

		s.Start(t, leader)
		all := s.Client(t)
		put, err := all.Put(bounded(t), "after", "all")
		require.NoError(t, err)
		s.agree(t, put.Header.Revision)
	})
}
