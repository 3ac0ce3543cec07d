package robustness

import (
	"slices"
	"strings"
	"time"

	"github.com/holdfastdb/holdfast/tests/internal/relay"
)

// quality says what can be expected of a link, or of a path of links. A higher value is worse.
type quality int

const (
	intact   quality = iota
	impaired         // works after retries or a reconnection
	flapping         // like impaired, but it works too briefly for an election
	doubtful         // may or may not work
	dead
)

// The bounds are in the monitor's time, which runs slower with a longer election timeout and on an overloaded machine.
const (
	// recent is how long a success counts as evidence that an operation works.
	recent = 2 * time.Second
	// serviceBound covers the detection of a fault, an election and a call that times out meanwhile.
	serviceBound = 10 * time.Second
	// majorityBound is how long a working majority may go without a write. With recent, it is 10 T.
	majorityBound = 8 * time.Second
	// impairedBound also covers the keepalive timeout of a stalled connection.
	impairedBound = 30 * time.Second
	// silenceBound is how long a watch that requires a leader may stay open once it is behind by recent.
	silenceBound = 4 * time.Second
	// healthBound is how long a health check may disagree with what clients get.
	healthBound = 8 * time.Second
)

// situation is the state of the processes and links, from which the expectations follow.
type situation struct {
	standalone bool
	voters     []string
	// learner has just joined. No expectation at another process depends on it, or on the nonvoters.
	learner   string
	nonvoters []string
	leader    string                 // of the highest term, or ""
	up        []string               // the running services and members
	links     map[relay.Link]quality // by dialler and target
	// hung are the members whose disks hang. With keepsDegraded, the other processes keep using them.
	hung          []string
	keepsDegraded bool
	// unwritten is set if no endpoint has had a recent write.
	unwritten bool
}

// link returns the quality of the connection from one process to another. Nodes dial each other.
func (s situation) link(from, to string) quality {
	if !slices.Contains(s.up, from) || !slices.Contains(s.up, to) {
		return dead
	}
	q := s.links[relay.Link{From: from, To: to}]
	if slices.Contains(s.hung, from) || slices.Contains(s.hung, to) { // it answers, but stores nothing
		q = max(q, doubtful)
	}
	if kindOf(from) == "node" {
		q = max(q, s.links[relay.Link{From: to, To: from}])
	}
	return q
}

// quorum returns the quality of a voter's best majority.
func (s situation) quorum(voter string) quality {
	var links []quality
	for _, other := range s.voters {
		links = append(links, s.link(voter, other))
	}
	slices.Sort(links)
	if q := links[len(links)/2]; q != flapping {
		return q
	}
	return doubtful
}

// reach returns the quality of a process's path to a quorum. As in etcd, the path goes through the leader.
// If the leader has to be replaced, it is the worst of the paths through its possible successors.
func (s situation) reach(name string) quality { return max(s.path(name), s.disks()) }

// disks returns the best quality that any path can have while a voter's disk hangs. The others need time to find that
// member, and may depend on it until then.
func (s situation) disks() quality {
	switch {
	case len(except(s.hung, s.nonvoters...)) == 0:
		return intact
	case s.keepsDegraded:
		return doubtful
	}
	return impaired
}

// path is reach without the time that it takes to find a hung disk.
func (s situation) path(name string) quality {
	// A leader whose disk hangs must make way for the others.
	replaced := slices.Contains(s.hung, s.leader) && len(except(s.voters, s.hung...)) > 0
	if q := s.quorum(s.leader); q < dead && !replaced {
		return max(q, s.link(name, s.leader))
	}
	candidates := s.voters
	if replaced {
		candidates = except(s.voters, s.hung...)
	}
	var paths []quality
	for _, voter := range candidates {
		if q := s.quorum(voter); q < dead {
			paths = append(paths, max(q, s.link(name, voter)))
		}
	}
	if len(paths) == 0 {
		return dead
	}
	return slices.Max(paths)
}

// majorityWorks reports whether a majority of the voters have working disks and intact links to each other.
func (s situation) majorityWorks() bool {
	var grow func(group, others []string) bool
	grow = func(group, others []string) bool {
		for i, voter := range others {
			larger := append(slices.Clone(group), voter)
			cut := func(member string) bool { return s.link(voter, member) != intact }
			if !slices.ContainsFunc(larger, cut) && grow(larger, others[i+1:]) {
				return true
			}
		}
		return len(group) > len(s.voters)/2
	}
	return grow(nil, s.voters)
}

// clusterSuspicions returns how the cluster as a whole falls short: a working majority takes writes, whatever the other
// members do. In the split system, that needs a proxy that reaches the running voters.
func (s situation) clusterSuspicions() []suspicion {
	worstLink := func(proxy string) (q quality) {
		for _, voter := range except(s.voters, s.hung...) {
			if slices.Contains(s.up, voter) {
				q = max(q, s.link(proxy, voter))
			}
		}
		return q
	}
	if s.unwritten && s.majorityWorks() && (s.standalone || s.best("proxy", worstLink) == intact) {
		return []suspicion{{"the cluster", "takes no write although a majority works", majorityBound}}
	}
	return nil
}

// leaderless reports whether no voter can get a majority.
func (s situation) leaderless() bool {
	return !slices.ContainsFunc(s.voters, func(voter string) bool { return s.quorum(voter) < dead })
}

// calm reports whether all voters run and no link has a fault, except those of nonvoters to others than the endpoint.
func (s situation) calm(endpoint string) bool {
	ignored := except(s.nonvoters, endpoint)
	for link := range s.links {
		if !slices.Contains(ignored, link.From) && !slices.Contains(ignored, link.To) {
			return false
		}
	}
	return len(except(s.voters, s.up...)) == 0 && len(except(s.hung, ignored...)) == 0
}

// best returns the best quality among the running processes of a kind.
func (s situation) best(kind string, of func(name string) quality) quality {
	q := dead
	for _, name := range ofKind(s.up, kind) {
		q = min(q, of(name))
	}
	return q
}

// experience is what a process's clients currently get, and what its health check says.
type experience struct {
	// endpoint is set if the process has clients that write, watch and hold leases. Other nodes have readers.
	endpoint                         bool
	reads, writes, watches, renewals bool
	// overdue is set if a lease has had no acknowledgement for its TTL. clientv3 then closes its keepalive channel.
	overdue bool
	// silent is set if a watch that requires a leader is open and lacks an event that is not recent.
	silent bool
	// prompt is set if a call that requires a leader has recently returned at once, with or without an error.
	prompt bool
	// slow is set if the latest write took much longer than those before the first fault.
	slow    bool
	healthy bool
	reason  string
	// ready and unready are the result of /readyz. Neither is set if that is not checked.
	ready, unready bool
}

// suspicion is a state that is a violation if it lasts for the bound.
type suspicion struct {
	process, text string
	bound         time.Duration
}

// suspicions returns how the experience at a running process falls short of the expectations.
func (s situation) suspicions(name string, e experience) (list []suspicion) {
	suspect := func(wrong bool, text string, bound time.Duration) {
		if wrong {
			list = append(list, suspicion{name, text, bound})
		}
	}
	expect := func(works bool, path quality, text string) {
		suspect(!works && path == intact, text, serviceBound)
		suspect(!works && path <= flapping, text, impairedBound)
	}
	if slices.Contains(s.hung, name) {
		return nil
	}
	reach := s.reach(name)
	if kind := kindOf(name); kind == "hub" || kind == "lease" {
		// A lease-service stays passive for up to five minutes after a fault.
		expect(e.healthy || strings.Contains(e.reason, "proxies cannot reach"), reach, "is unhealthy although it reaches a quorum")
		isolated := s.best("node", func(node string) quality { return s.link(name, node) }) == dead
		suspect(e.healthy && isolated, "is healthy although it reaches no node", healthBound)
		return list
	}
	if !s.standalone && slices.Contains(s.nonvoters, name) {
		expect(e.healthy, reach, "is unhealthy although the leader reaches it")
		return list
	}
	if name == s.learner {
		// It is unhealthy until it has the data, even if it forwards reads. The admin port of a node refuses them.
		expect(e.healthy, reach, "is unhealthy although the leader reaches it")
		expect(e.reads || !s.standalone, reach, "serves no reads as a learner")
		suspect(e.healthy && reach == dead, "is healthy although it gets no data", healthBound)
		return list
	}
	expect(e.reads, reach, "serves no reads")
	// A node's own clients only read, but it is also unhealthy if hung disks keep writes from committing.
	serves, failing := e.reads && (len(s.hung) == 0 || !s.unwritten), !e.reads
	if e.endpoint {
		feed, owner, hubs := s.services(name)
		expect(e.writes, reach, "serves no writes")
		expect(e.watches, max(reach, feed), "delivers no events")
		expect(e.renewals, max(reach, owner), "leaves keepalives unanswered")
		expect(!e.overdue, max(reach, owner), "makes clients give up renewed leases")
		suspect(e.silent, "keeps a stale watch open", silenceBound)
		suspect(!e.prompt && s.leaderless(), "lets a call that requires a leader wait", serviceBound)
		suspect(e.slow && s.calm(name), "stays slower than before the faults", impairedBound)
		serves = e.reads && e.writes && e.watches
		failing = !e.reads || !e.writes || !e.watches && hubs == intact && s.disks() == intact
	}
	suspect(e.healthy && failing, "is healthy although its clients fail", healthBound)
	suspect(!e.healthy && serves, "is unhealthy although it serves its clients", healthBound)
	suspect(e.ready && failing, "is ready although its clients fail", healthBound)
	suspect(e.unready && serves, "is not ready although it serves its clients", healthBound)
	return list
}

// services returns the best path from an endpoint through a watch-hub to a quorum, and the best paths
// from any lease-service and any watch-hub. Keepalives need no direct link to their owner.
func (s situation) services(endpoint string) (feed, owner, hubs quality) {
	if s.standalone {
		return intact, intact, intact
	}
	feed = s.best("hub", func(hub string) quality { return max(s.link(endpoint, hub), s.reach(hub)) })
	return feed, s.best("lease", s.reach), s.best("hub", s.reach)
}
