package identity

import (
	"context"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

func (p *process) put(key string) {
	p.t.Helper()
	client := p.client()
	harness.Await(p.t, func(ctx context.Context) error { _, err := client.Put(ctx, key, "value"); return err })
}

// keeps checks that the member goes on serving a key and taking writes.
func (p *process) keeps(key string) {
	p.t.Helper()
	p.keepsRunning()
	p.put("later")
	response, err := p.client().Get(p.t.Context(), key)
	require.NoError(p.t, err)
	require.Len(p.t, response.Kvs, 1)
}

// shrunkToFirst returns a stopped cluster of three that was reduced to its first member, which has the key "kept".
// The others have lost their data, and all still have their original flags.
func shrunkToFirst(t *testing.T) (c *cluster, survivor *process, removed []*process) {
	t.Helper()
	c = newCluster(t, false, "prod", "a", "b", "c").startAll()
	survivor, removed = c.members[0], c.members[1:]
	survivor.put("kept")
	client := survivor.client()
	c.lead(survivor)
	for _, m := range removed {
		id := m.id()
		harness.Await(t, func(ctx context.Context) error { _, err := client.MemberRemove(ctx, id); return err })
		require.Equal(t, 3, m.run.ExitCode(t))
		require.NoError(t, os.RemoveAll(m.data))
	}
	survivor.stop()
	return c, survivor, removed
}

func TestTheLastMemberOutlastsRemovedOnesThatReturnEmpty(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c, survivor, removed := shrunkToFirst(t)
		c.start(removed...)
		for range 5 { // the empty cluster gets the higher revision
			removed[0].put("other")
		}
		for range 2 {
			c.launch(survivor)
			survivor.keeps("kept")
			for _, m := range removed {
				m.answers("/health", http.StatusServiceUnavailable, "another generation")
			}
			survivor.answers("/health", http.StatusOK, "")
			survivor.stop()
		}
	})
}

// While its volume was missing, the survivor has run in the empty cluster too.
func TestTheLastMemberReturnsWithItsVolume(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c, survivor, _ := shrunkToFirst(t)
		volume := survivor.data
		survivor.data = filepath.Join(t.TempDir(), "unmounted")
		c.start(c.members...)
		survivor.stop().data = volume
		c.launch(survivor)
		survivor.keeps("kept")
	})
}

// A cluster was grown from a lone member while its volume was missing.
func TestALoneMemberReturnsWithItsVolume(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := newCluster(t, false, "prod", "a").startAll()
		lone := c.members[0]
		lone.flags = []string{"--initial-cluster=a=" + lone.peerURL()}
		lone.put("kept")
		volume := lone.data
		lone.stop().data = filepath.Join(t.TempDir(), "unmounted")
		c.start(lone)
		c.join(c.newMember("b"))
		c.join(c.newMember("c"))
		lone.put("other")
		lone.stop().data = volume
		c.launch(lone)
		lone.keeps("kept")
	})
}

func TestAWipedFirstMemberStopsAlthoughItHasTakenWrites(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c, first := grownFromFirst(t, false)
		first.put("kept")
		stopAll(c.members[1:]...)
		first.wipe()
		c.start(first)
		for range 5 {
			first.put("other")
		}
		c.launch(c.members[1:]...)
		first.yields()
	})
}

// The steps are those of CHANGELOG.md. The file is the only change that 0.8 makes when it stops a member.
func TestAMemberThatWasStoppedByMistakeStartsAgain(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c, survivor, removed := shrunkToFirst(t)
		c.start(removed...)
		record := filepath.Join(survivor.data, "member", "disowned")
		require.NoError(t, os.WriteFile(record, []byte("this member (a) once started empty and "+formedAnother), 0o600))
		c.launch(survivor)
		survivor.refuses("delete " + record)

		stopAll(removed...)
		require.NoError(t, os.Remove(record))
		c.start(survivor)
		survivor.keeps("kept")
	})
}
