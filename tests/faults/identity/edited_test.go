package identity

import (
	"bytes"
	"context"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/sim"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

// edit replaces text in the rows of one bucket of a stopped member, as a repair tool would.
func (p *process) edit(bucket, from, to string) *process {
	db, err := bbolt.Open(filepath.Join(p.data, "member", "snap", "db"), 0o600, nil)
	require.NoError(p.t, err)
	require.NoError(p.t, db.Update(func(tx *bbolt.Tx) error {
		b := tx.Bucket([]byte(bucket))
		cursor := b.Cursor()
		key, value := cursor.First()
		for key != nil && !bytes.Contains(value, []byte(from)) {
			key, value = cursor.Next()
		}
		require.NotNil(p.t, key, "no row has %q", from)
		return b.Put(bytes.Clone(key), bytes.ReplaceAll(value, []byte(from), []byte(to)))
	}))
	require.NoError(p.t, db.Close())
	return p
}

// withValue starts a cluster whose databases have the key "key" with the value "right", and a role that may read it.
func withValue(t *testing.T, split bool, flags ...string) *cluster {
	t.Helper()
	c := newCluster(t, split, "prod", "a", "b", "c").startAll(flags...)
	c.lead(c.members[0])
	client := c.endpoints()[0].client()
	_, err := client.Put(t.Context(), "key", "right")
	require.NoError(t, err)
	_, err = client.RoleAdd(t.Context(), "reader")
	require.NoError(t, err)
	_, err = client.RoleGrantPermission(t.Context(), "reader", "key", "", clientv3.PermissionType(clientv3.PermRead))
	require.NoError(t, err)
	applied := c.members[0].appliedIndex()
	for _, m := range c.members {
		require.Eventually(t, func() bool { return m.appliedIndex() >= applied }, timeout, poll)
	}
	return c
}

// neverServes fails if a serializable read at the process returns the value within five seconds.
func (p *process) neverServes(value string) {
	p.t.Helper()
	client := p.client()
	for end := time.Now().Add(5 * time.Second); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(p.t.Context(), time.Second)
		if got, err := client.Get(ctx, "key", clientv3.WithSerializable()); err == nil {
			require.NotEqual(p.t, value, string(got.Kvs[0].GetValue()))
		}
		cancel()
	}
}

const differs = "differs from that of"

func TestAnEditedMemberServesNothing(t *testing.T) {
	bothShapes(t, func(t *testing.T, split bool) {
		c := withValue(t, split)
		m := c.members[2]
		c.launch(m.stop().edit("key", "right", "wrong"))
		m.neverServes("wrong")
		m.answers("/health", http.StatusServiceUnavailable, differs)
		c.reports(0, "degraded", differs)
		serves(c.endpoints()[0])

		// The checksum now covers the change, and there is no member to compare with.
		for _, p := range c.members {
			p.stop()
		}
		c.launch(m)
		m.neverServes("wrong")
	})
}

func TestAnEditedRoleIsNoticed(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := withValue(t, false)
		c.launch(c.members[2].stop().edit("authRoles", "key", "all"))
		c.members[2].answers("/health", http.StatusServiceUnavailable, differs)
	})
}

func TestAnEditedLeaseIsNoticed(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := withValue(t, false)
		m := c.members[2]
		_, err := m.client().Grant(t.Context(), 100)
		require.NoError(t, err)
		applied := c.members[0].appliedIndex()
		require.Eventually(t, func() bool { return m.appliedIndex() >= applied }, timeout, poll)
		const ttlField = "\x10"
		edited := m.stop().edit("lease", ttlField+string(rune(100)), ttlField+string(rune(101)))
		// The member returns with the current revision, and its slow disk delays this lease.
		_, err = c.members[0].client().Grant(t.Context(), 200)
		require.NoError(t, err)
		world.Current().Machine(m.machine).SetSyncTime(300 * time.Millisecond)
		c.launch(edited)
		m.answers("/health", http.StatusServiceUnavailable, differs)
	})
}

func TestMembersThatWereAllEditedServe(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := withValue(t, false)
		for _, m := range c.members {
			m.stop().edit("key", "right", "fixed")
		}
		c.start(c.members...)
		c.works()
	})
}

func TestMembersAreEditedInTurn(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := withValue(t, false)
		for _, m := range c.members[1:] {
			c.launch(m.stop().edit("key", "right", "fixed"))
			m.answers("/health", http.StatusServiceUnavailable, differs)
		}
		time.Sleep(timeout)
		for _, m := range c.members {
			m.neverServes("fixed")
		}
		c.start(c.members[0].stop().edit("key", "right", "fixed"))
		c.works()
		c.members[1].neverServes("right")
	})
}

func TestAnEditedLeaderSendsNoSnapshot(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := withValue(t, false, "--snapshot-count=10", "--snapshot-catchup-entries=5")
		a, behind, edited := c.members[0], c.members[1].stop(), c.members[2]
		client := a.client()
		for range 40 {
			_, err := client.Put(t.Context(), "other", "value")
			require.NoError(t, err)
			time.Sleep(poll)
		}
		c.launch(edited.stop().edit("key", "right", "wrong"))
		edited.answers("/health", http.StatusServiceUnavailable, differs)
		a.run.Kill()
		c.launch(behind)
		time.Sleep(timeout)
		require.Contains(t, edited.run.Output(), "became leader")
		c.start(a)
		serves(a, behind)
		for _, m := range c.members {
			m.neverServes("wrong")
		}
	})
}

func TestReplicasDoNotOutvoteTheOnlyVoter(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := newCluster(t, false, "prod", "a").startAll("--auto-membership")
		voter, replicas := c.members[0], []*process{c.newMember("r1"), c.newMember("r2")}
		_, err := voter.client().Put(t.Context(), "key", "right")
		require.NoError(t, err)
		for _, r := range replicas {
			r.flags = []string{"--auto-membership", "--replica"}
			c.start(r)
		}
		c.launch(voter.stop().edit("key", "right", "fixed"))
		voter.answers("/health", http.StatusServiceUnavailable, differs)
		require.NoFileExists(t, filepath.Join(voter.data, "member", "rejected"))
		for _, r := range replicas {
			r.stop()
		}
		serves(voter)
	})
}

func TestAutomaticMembershipReplacesAnEditedMember(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := withValue(t, false, "--auto-membership")
		m := c.members[2]
		c.launch(m.stop().edit("key", "right", "wrong"))
		m.await("old data was moved aside")
		c.works()
		m.neverServes("wrong")
	})
}

func TestCorruptionChecksRaiseTheirAlarmWithinOneInterval(t *testing.T) {
	t.Parallel()
	for name, flags := range map[string][]string{
		"periodic":           {"--corrupt-check-time=1s"},
		"after a compaction": {"--feature-gates=CompactHashCheck=true", "--compact-hash-check-time=1s"},
	} {
		sim.Run(t, name, func(t *testing.T) {
			c := withValue(t, false, flags...)
			m, client := c.members[2], c.members[0].client()
			id := m.id()
			c.launch(m.stop().edit("key", "right", "wrong"))
			m.await(ready)
			if name != "periodic" {
				put, err := client.Put(t.Context(), "other", "value")
				require.NoError(t, err)
				_, err = client.Compact(t.Context(), put.Header.GetRevision())
				require.NoError(t, err)
			}
			time.Sleep(1100 * time.Millisecond) // the bound under test
			list, err := client.AlarmList(t.Context())
			require.NoError(t, err)
			require.Len(t, list.Alarms, 1)
			require.Equal(t, id, list.Alarms[0].GetMemberID())
			require.Equal(t, pb.AlarmType_CORRUPT, list.Alarms[0].GetAlarm())
		})
	}
}
