package identity

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

const (
	formedAnother = "formed another cluster"
	dialled       = "has dialled its peer URL"
	// unheard stands for a cluster whose calls do not arrive before the bootstrap.
	unheard = "--listen-before-bootstrap=false"
)

// grownFromFirst returns a running cluster that grew as under kubeadm, so that its first member lists only itself.
func grownFromFirst(t *testing.T, split bool) (c *cluster, first *process) {
	t.Helper()
	c = newCluster(t, split, "prod", "a").startAll()
	first = c.members[0]
	first.flags = []string{"--initial-cluster=a=" + first.peerURL()}
	c.join(c.newMember("b"))
	c.join(c.newMember("c"))
	return c, first
}

// wipe stops a member, and moves its data to the returned path.
func (p *process) wipe() (volume string) {
	volume = filepath.Join(p.t.TempDir(), "volume")
	require.NoError(p.t, os.Rename(p.stop().data, volume))
	return volume
}

// yields waits until the process exits because a cluster has claimed it.
func (p *process) yields() {
	p.t.Helper()
	require.Equal(p.t, 1, p.run.ExitCode(p.t))
	require.Contains(p.t, p.run.Output(), formedAnother)
}

// staysEmpty waits until the process exits before it has begun a cluster, because a member has dialled it.
func (p *process) staysEmpty() {
	p.t.Helper()
	p.refuses(dialled)
	require.NoFileExists(p.t, p.database())
}

// restoreInto restores a database file as the member's data, in a cluster of all the members.
func (p *process) restoreInto(c *cluster, database string) {
	p.t.Helper()
	var initial []string
	for _, m := range c.members {
		initial = append(initial, m.name+"="+m.peerURL())
	}
	p.data = filepath.Join(p.t.TempDir(), "restored")
	output, code := harness.Holdfast(p.t, "snapshot", "restore", database, "--skip-hash-check", "--data-dir", p.data,
		"--name", p.name, "--initial-advertise-peer-urls", p.peerURL(), "--initial-cluster", strings.Join(initial, ","),
		"--initial-cluster-token=restored")
	require.Zero(p.t, code, output)
}

func (p *process) database() string { return filepath.Join(p.data, "member", "snap", "db") }

func TestAWipedFirstMemberStopsUntilItHasItsVolume(t *testing.T) {
	bothShapes(t, func(t *testing.T, split bool) {
		c, first := grownFromFirst(t, split)
		volume := first.wipe()
		time.Sleep(10 * time.Second) // the others dial it at their longest interval
		began := time.Now()
		c.launch(first)
		first.staysEmpty()
		require.Less(t, time.Since(began), 3*time.Second)

		// No peer needs to show it again.
		stopAll(c.members[1:]...)
		lone := first.flags
		c.launch(first)
		first.staysEmpty()
		first.flags = append(slices.Clone(lone), "--auto-membership")
		c.launch(first)
		first.await("has contacted this process")
		first.stop()

		require.NoError(t, os.RemoveAll(first.data))
		require.NoError(t, os.Rename(volume, first.data))
		first.flags = lone
		c.start(c.members...)
		c.works()
	})
}

func TestAWipedFirstMemberIsReplaced(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c, first := grownFromFirst(t, false)
		id, client := first.id(), c.members[1].client()
		first.wipe()
		c.launch(first)
		first.staysEmpty()
		harness.Await(t, func(ctx context.Context) error {
			_, err := client.MemberRemove(ctx, id)
			return err
		})
		harness.Await(t, func(ctx context.Context) error {
			_, err := client.MemberAdd(ctx, []string{first.peerURL()})
			return err
		})

		// A supervisor may start it with the old flags once more.
		require.NoError(t, os.RemoveAll(filepath.Join(first.data, "member")))
		c.launch(first)
		first.staysEmpty()

		first.flags = []string{"--initial-cluster-state=existing"}
		c.start(first)
		c.works()
	})
}

func TestAWipedFirstMemberStopsOnceTheOthersWork(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c, first := grownFromFirst(t, false)
		stopAll(c.members[1:]...)
		first.wipe()
		c.start(first)
		c.startAlone(c.members[1])
		staysHealthy(t, first)
		c.start(c.members[2])
		first.yields()

		first.flags = append(first.flags, "--force-new-cluster")
		c.launch(first)
		first.await(ready)
		first.stop().flags = first.flags[:1]
		c.launch(first)
		first.await(ready)
		first.keepsRunning()
	})
}

// keepsRunning checks that the process outlasts several rounds of its peers' queries.
func (p *process) keepsRunning() {
	p.t.Helper()
	select {
	case <-p.run.Exited():
		require.FailNow(p.t, "the member has stopped", p.run.Output())
	case <-time.After(10 * time.Second):
	}
}

// Only one direction works: the others reach the member, and their names lead nowhere from it.
func TestAWipedFirstMemberStopsWithoutReachingTheOthers(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c, first := grownFromFirst(t, false)
		first.wipe()
		others := c.members[1:]
		require.Eventually(t, func() bool { return use(t.Context(), others[0].client()) == nil }, timeout, poll)
		for _, m := range others { // their connections to each other stay open
			misdirect(m.machine, "nowhere")
		}
		c.launch(first)
		first.staysEmpty()

		require.NoError(t, os.RemoveAll(first.data))
		first.flags = append(first.flags, unheard)
		c.launch(first)
		first.yields()
	})
}

// The restore of docs/kubeadm.md gives the cluster other IDs than the first member's flags do.
func TestAWipedFirstMemberOfARestoredClusterStops(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c, first := grownFromFirst(t, false)
		stopAll(c.members...)
		database := first.database()
		for _, m := range c.members {
			m.restoreInto(c, database)
		}
		c.start(c.members...)
		first.wipe()
		c.launch(first)
		first.staysEmpty()

		require.NoError(t, os.RemoveAll(first.data))
		first.flags = append(first.flags, unheard)
		c.launch(first)
		first.yields()
	})
}

func TestARestoredMemberIsNotStoppedByItsFormerPeers(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c, first := grownFromFirst(t, false)
		stopAll(c.members...)
		first.restoreAlone(c.members[1])
		c.start(first)
		c.launch(c.members[1:]...)
		first.await("two generations run on the listed peers")
		first.keepsRunning()
	})
}

// An operator who wants three members lists the lone one in a new cluster, instead of adding the others.
func TestALoneMemberIsNotStoppedByAClusterThatOnlyListsIt(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"empty", "restored"} {
		sim.Run(t, how, func(t *testing.T) {
			c := newCluster(t, false, "prod", "a").startAll()
			lone := c.members[0].stop()
			c.members = append(c.members, c.newMember("b"), c.newMember("c"))
			for _, m := range c.members[1:] {
				if how == "restored" {
					m.restoreInto(c, lone.database())
				}
			}
			c.start(c.members[1:]...)
			c.launch(lone)
			lone.await(ready)
			lone.keepsRunning()
		})
	}
}

func TestALoneMemberIsNotStoppedByAMistypedMemberAdd(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c, other := newCluster(t, false, "prod", "a", "b", "c").startAll(), newCluster(t, false, "prod", "x").startAll()
		client := c.members[0].client()
		harness.Await(t, func(ctx context.Context) error {
			_, err := client.MemberAdd(ctx, []string{other.members[0].peerURL()})
			return err
		})
		staysHealthy(t, other.members[0])
	})
}

// A lone member has the address of a stopped cluster's first member, and then the rest of that cluster returns.
func TestAnotherMemberAtTheSameURLIsNotStopped(t *testing.T) {
	t.Parallel()
	for _, differs := range []string{"name", "token", "token of a restored cluster", "release"} {
		sim.Run(t, differs, func(t *testing.T) {
			c, lone := grownFromFirst(t, false)
			stopAll(c.members...)
			if database := lone.database(); differs == "token of a restored cluster" {
				for _, m := range c.members[1:] {
					m.restoreInto(c, database)
				}
			}
			lone.data = filepath.Join(t.TempDir(), "lone")
			if differs == "name" {
				lone.flags = []string{"--name=other", "--initial-cluster=other=" + lone.peerURL()}
			} else if differs != "release" {
				lone.flags = append(lone.flags, "--initial-cluster-token=other")
			}
			c.start(lone)
			if lone.stop(); differs == "release" { // 0.7 did not write this file
				require.NoError(t, os.RemoveAll(filepath.Join(lone.data, "member", "founded")))
			}
			c.start(lone)
			c.launch(c.members[1:]...)
			if differs == "token of a restored cluster" {
				// It is not ready while an initial member runs in another cluster, but its leader looks for that one.
				c.members[1].await(`"msg":"leader changed"`)
			} else {
				c.members[1].await(ready)
			}
			lone.keepsRunning()
		})
	}
}

func TestAWipedFirstMemberStopsAfterARestart(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c, first := grownFromFirst(t, false)
		stopAll(c.members[1:]...)
		first.wipe()
		c.start(first)
		c.start(first.stop())
		c.launch(c.members[1:]...)
		first.yields()

		// No peer needs to show it again.
		stopAll(c.members[1:]...)
		lone := first.flags
		for _, flag := range []string{"--initial-cluster-state=new", "--auto-membership"} {
			first.flags = append(slices.Clone(lone), flag)
			c.launch(first)
			first.refuses(formedAnother)
		}
	})
}

// The steps are taken in the printed order, and a supervisor that was not stopped starts the member after each.
func TestTheAdviceForAWipedFirstMemberWorks(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c, first := grownFromFirst(t, false)
		id, client := first.id(), c.members[1].client()
		first.wipe()
		first.flags = append(first.flags, unheard)
		c.launch(first)
		first.yields()
		require.Regexp(t, `only copy of.*stop any supervisor.*member remove.*member add.*`+
			`--initial-cluster-state=existing.*only then move`, first.run.Output())
		for _, step := range []func(context.Context) error{
			func(ctx context.Context) error { _, err := client.MemberRemove(ctx, id); return err },
			func(ctx context.Context) error {
				_, err := client.MemberAdd(ctx, []string{first.peerURL()})
				return err
			},
			func(context.Context) error { first.flags = []string{"--initial-cluster-state=existing"}; return nil },
		} {
			harness.Await(t, step)
			c.launch(first)
			first.yields()
		}
		require.NoError(t, os.RemoveAll(filepath.Join(first.data, "member")))
		c.start(first)
		c.works()
	})
}

// The listed members are all empty, and only one that was added later has the data.
func TestWipedInitialMembersHearOfALaterOne(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c := newCluster(t, false, "prod", "a", "b").startAll()
		initial := slices.Clone(c.members)
		c.join(c.newMember("c"))
		for _, m := range initial {
			m.wipe()
		}
		c.members = initial
		c.launch(initial...)
		for _, m := range initial {
			m.refuses("has run before")
		}
	})
}

func TestAnEmptyClusterStartsOnceTheCallersAreGivenUp(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		c, first := grownFromFirst(t, false)
		first.wipe()
		c.launch(first)
		first.staysEmpty()
		stopAll(c.members[1:]...)
		record := filepath.Join(first.data, "member", "ticket")
		require.Contains(t, first.run.Output(), "delete "+record)
		require.NoError(t, os.Remove(record))
		c.start(first)
	})
}
