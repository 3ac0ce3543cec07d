package automember

import (
	"fmt"
	"slices"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
)

// isMark reports whether m is a mark that has been added and not yet removed.
func isMark(m member.Member) bool { return Joining(m) && len(m.PeerURLs) == 0 }

// marks returns how many marks a name has, and the ID of its next one.
func (c *Cluster) marks(name string) (count int, next uint64) {
	for ; ; count++ {
		next = DirID(hash(fmt.Sprintf("mark %d %s", count, name)))
		if _, listed := c.List.Get(next); !listed && !c.List.IsRemoved(next) {
			return count, next
		}
	}
}

func (c *Cluster) retired(name string) bool {
	count, _ := c.marks(name)
	return count%2 == 1
}

// mark retires or reinstates a name.
func (c *Cluster) mark(name, why string) Decision {
	if room := c.checkRoom(c.List.Members()); room.Wait != "" {
		return room
	}
	_, id := c.marks(name)
	return addLearner(id, "", nil, why)
}

// resize decides on a Resize.
func (c *Cluster) resize(keep []string) Decision {
	if leftover := c.CleanUp(); leftover.Member != nil {
		return leftover
	}
	var leaving []member.Member
	names := slices.Clone(c.Names) // a listed name may be about to join
	for _, m := range c.List.Members() {
		if Replica(m) { // a resize concerns the voters, whether or not its list has the replicas
			isIt := func(name string) bool { return name == m.Name }
			names, keep = slices.DeleteFunc(names, isIt), slices.DeleteFunc(slices.Clone(keep), isIt)
		} else if names = append(names, m.Name); !slices.Contains(keep, m.Name) {
			leaving = append(leaving, m)
		}
	}
	staying, check := c.checkStaying(keep)
	if len(leaving) > 0 && check.Wait != "" {
		return check
	}
	if i := slices.IndexFunc(leaving, func(m member.Member) bool { return m.Learner }); i >= 0 && c.checkRoom(c.List.Members()).Wait != "" {
		return remove(leaving[i], "a resize does not list it") // makes room for the marks
	}
	for _, name := range slices.Concat(names, keep) {
		switch stays := slices.Contains(keep, name); {
		case stays && c.retired(name):
			return c.mark(name, "a resize reinstates the name "+name)
		case !stays && name != "" && !c.retired(name):
			return c.mark(name, "a resize retires the name "+name)
		}
	}
	return c.removeNext(leaving, staying)
}

// checkStaying returns the named members if all are healthy voters, and otherwise a reason to wait. That also
// keeps a misspelled name from removing its member.
func (c *Cluster) checkStaying(keep []string) (voters []uint64, _ Decision) {
	if len(keep) == 0 {
		return nil, waitf("a cluster needs at least one member")
	}
	members := c.List.Members()
	for _, name := range keep {
		i := slices.IndexFunc(members, func(m member.Member) bool { return m.Name == name && !m.Learner && c.healthy(m) })
		if i < 0 {
			return nil, waitf("%s is not a healthy voter, and no member is removed until all that stay are", name)
		}
		voters = append(voters, members[i].ID)
	}
	return voters, Decision{}
}

// removeNext removes unhealthy members first, so that the healthy ones stay a quorum.
func (c *Cluster) removeNext(leaving []member.Member, staying []uint64) Decision {
	if len(leaving) == 0 {
		return Decision{Barrier: true}
	}
	if slices.ContainsFunc(leaving, func(m member.Member) bool { return m.ID == c.Leader }) {
		return Decision{Successors: staying, Wait: "leadership is moving to a member that stays"}
	}
	unhealthy := slices.IndexFunc(leaving, func(m member.Member) bool { return !c.healthy(m) })
	return remove(leaving[max(unhealthy, 0)], "a resize does not list it")
}
