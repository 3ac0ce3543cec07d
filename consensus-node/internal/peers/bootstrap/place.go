package bootstrap

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/peers"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/automember"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/observe/logging"
)

// vacantElections is for how many election timeouts a member's address must be vacant before a process at another
// address may take its place. It lets the member restart.
const vacantElections = 5

// placement decides whether a process with a member's data is that member, or a copy.
type placement struct {
	discovery
	self   peers.Identity
	others []member.Member // from the stored list
	// name is the member's in that list, or empty.
	name string
	// moved is set unless the listed URLs have been found to lead to this process.
	moved bool
	// vacant is since when the member's listed address has been vacant, or zero.
	vacant time.Time
}

// checkPlace returns once the process may run as the member. No other process may answer as the member at its listed
// peer URLs. If the flags name other URLs, the process also waits for evidence that it has moved there.
// moved is as in Result.
func (d discovery) checkPlace(ctx context.Context, s stored) (moved bool, _ error) {
	self := s.self
	p := &placement{discovery: d, name: self.Name, self: peers.Identity{
		MemberID: self.ID, Generation: s.generation, RunID: rand.Uint64(), Index: s.index, PeerURLs: self.PeerURLs, Others: s.otherURLs(),
	}}
	p.others = slices.DeleteFunc(slices.Clone(s.members), func(m member.Member) bool { return m.ID == self.ID })
	// Without a Network, the caller listens by itself, and the flags need not say where.
	if !d.Force && d.client.Network != nil && len(p.others) > 0 && !config.SameURLs(ctx, self.PeerURLs, d.PeerURLs.Strings()) {
		err := p.await(ctx, &p.self, "waiting: this process may be a copy of a member", p.decide)
		return p.moved, err
	}
	if !slices.ContainsFunc(s.members, member.Member.HasRun) { // without a generation, equal IDs prove nothing
		return false, nil
	}
	// A lone member whose flags name no peer URL has recorded the address of its first start. As in etcd, its copy is
	// a separate cluster: it has no peer to mislead. peers.Prober repeats the check once it has one.
	standard := []string{DefaultPeerURL}
	if len(p.others) == 0 && sameURLs(d.PeerURLs.Strings(), standard) && !sameURLs(self.PeerURLs, standard) {
		return false, nil
	}
	const share = 5 // of an election timeout, which a silent peer adds to the start; peers.Locator repeats the check
	brief, cancel := context.WithTimeout(ctx, d.Election/share)
	defer cancel()
	if found := d.client.Locate(brief, p.self); found.Other {
		return false, d.Copied(self.ID, found.PeerURLs)
	}
	return false, nil
}

// decide makes one round of queries. It returns a reason to wait, an error for a copy, or neither.
func (p *placement) decide(ctx context.Context) (wait string, _ error) {
	p.self.PeerURLs = p.newestURLs(ctx, p.self.MemberID, p.self.PeerURLs, p.self.Others)
	found := p.client.Locate(ctx, p.self)
	if !found.Vacant {
		p.vacant = time.Time{}
	} else if p.vacant.IsZero() {
		p.vacant = time.Now()
	}
	listed := strings.Join(found.PeerURLs, ",")
	elsewhere := fmt.Sprintf("the data in %s is that of member %x at %s, which does not lead to this process", p.Dir.Path, p.self.MemberID, listed)
	advice := fmt.Sprintf(`if the member has moved here, run "holdfast ctl member update %x --peer-urls=URL" and set --initial-advertise-peer-urls; %s`,
		p.self.MemberID, p.independentHint())
	p.moved = !found.Self && !config.SameURLs(ctx, found.PeerURLs, p.PeerURLs.Strings())
	switch {
	case found.Other:
		return "", p.Copied(p.self.MemberID, found.PeerURLs)
	case !p.moved, automember.SameAddresses(found.PeerURLs, p.PeerURLs.Strings()):
		return "", nil
	case p.Token != DefaultToken && p.Dir.HasOtherToken(p.Token):
		return "", refuse("%s, and of a cluster with another --initial-cluster-token: %s", elsewhere, advice)
	case p.name != "" && p.name != p.Name && !sameURLs(p.PeerURLs.Strings(), []string{DefaultPeerURL}):
		return "", refuse("%s, and its name is %q: if it belongs to another cluster or member, choose another --data-dir; %s", elsewhere, p.name, advice)
	}
	original, allMoved := p.inspectOthers(ctx)
	switch foreign := p.foreignList(ctx); {
	case foreign && p.Listed && original != "":
		return "", refuse("%s, and its cluster runs at %s, which --initial-cluster does not list: %s", elsewhere, original, advice)
	case sameURLs(p.PeerURLs.Strings(), []string{DefaultPeerURL}):
	case original == "" && allMoved:
		return "", nil
	case foreign:
		return elsewhere + ", and --initial-cluster lists none of its peers; with --auto-membership, a cluster moves " +
			"once all voters run at their new URLs; " + advice, nil
	case p.Dir.HasOtherToken(p.Token):
		return elsewhere + ", and --initial-cluster-token is not set to that cluster's: " + advice, nil
	case found.Vacant && time.Since(p.vacant) >= vacantElections*p.Election:
		return "", nil
	case found.Vacant:
		return "confirming that member " + fmt.Sprintf("%x", p.self.MemberID) + " has left " + listed, nil
	}
	return elsewhere + ", and the member may still be running there: " + advice, nil
}

// inspectOthers returns a stored URL at which its member still runs, or "", and whether all other voters run at the
// URLs that --initial-cluster has for them. Only --auto-membership finds them there.
func (p *placement) inspectOthers(ctx context.Context) (original string, allMoved bool) {
	flagged := p.cluster()
	reports := p.client.Inspect(ctx, append(flagged.PeerURLs(p.Name), p.self.Others...))
	allMoved = true
	for _, m := range p.others {
		runs := func(url string) bool { return p.self.Is(reports[url].InspectResponse, m.ID) }
		if i := slices.IndexFunc(m.PeerURLs, runs); i >= 0 {
			original = m.PeerURLs[i]
		}
		allMoved = allMoved && (m.Learner || p.Auto.Enabled && slices.ContainsFunc(flagged.Strings(m.Name), runs))
	}
	return original, allMoved
}

// foreignList reports whether the flags name none of the other members, so that nothing says that the process is meant
// for their cluster.
func (p *placement) foreignList(ctx context.Context) bool {
	flagged := p.cluster()
	for name := range flagged {
		if findByURLs(ctx, p.others, flagged.Strings(name)) != nil {
			return false
		}
	}
	return !p.Discovery.Enabled()
}

// Copied returns the error for a process whose member runs in another process, at peerURLs.
func (f *Flags) Copied(id uint64, peerURLs []string) error {
	return refuse("member %x is running at %s, so the data in %s is a copy, and must not serve that cluster's clients: %s",
		id, strings.Join(peerURLs, ","), f.Dir.Path, f.independentHint())
}

func (f *Flags) independentHint() string {
	return fmt.Sprintf("to make an independent cluster from a copy, "+
		`run "holdfast snapshot restore %s --skip-hash-check" on this one copy for each new member, with a new `+
		"--data-dir and its own --name, --initial-advertise-peer-urls, --initial-cluster and --initial-cluster-token",
		logging.ShellWord(f.Dir.DatabasePath()))
}
