package overview

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/report/verdict"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/cluster"
)

// silenceTimeout is how long a service may announce nothing before it is listed as down. Services
// announce themselves every second.
const silenceTimeout = 3 * timing.T

// slot identifies a service instance of the split system across restarts of its process. Proxies on one host
// may share their name, so their address counts too. The member's ID identifies the services of a standalone process.
type slot struct {
	kind          consensusv1.ServiceKind
	name, address string
}

// process is one start of a service, merged from the registrations at all nodes.
type process struct {
	slot slot
	// latest is the most recent announcement, and age the time since.
	latest *consensusv1.Announcement
	age    time.Duration
	// silent is set if age has reached silenceTimeout.
	silent bool
	// joined is true if any node still has a stream from it, draining if it announced a shutdown.
	joined, draining bool
}

// running reports whether the process responds.
func (p *process) running() bool { return p.joined && !p.silent }

// serviceRows lists the running service instances, and those that crashed and were not replaced.
func serviceRows(state *cluster.State, members []member) []verdict.Instance {
	all := processes(state, members)
	var rows []verdict.Instance
	for _, p := range all {
		a := p.latest
		if !p.running() && (p.draining || replaced(p, all) || memberRemoved(p, state)) {
			continue
		}
		row := &statusv1.Instance{Name: a.GetName(), Role: serviceRole(a.GetKind()), Address: a.GetAddress(), Version: a.GetVersion()}
		var causes *consensusv1.Causes
		switch {
		case !p.joined:
			setHealth(row, statusv1.Health_HEALTH_DOWN, "disconnected without shutting down")
		case !p.running():
			setHealth(row, statusv1.Health_HEALTH_DOWN, fmt.Sprintf("no response for %v", p.age.Round(time.Second)))
		case p.draining:
			setHealth(row, statusv1.Health_HEALTH_UNHEALTHY, "shutting down")
		default:
			setHealth(row, statusv1.Health_HEALTH_UNHEALTHY, a.GetHealth().GetProblem())
			causes = a.GetHealth().GetCauses()
		}
		if p.running() && a.GetHealth() != nil {
			row.Lag, row.Warnings, row.Memory = new(a.GetHealth().GetLag()), a.GetHealth().GetWarnings(), a.GetHealth().GetMemory()
		}
		gone := !p.joined && a.GetMemberId() == 0
		rows = append(rows, verdict.Instance{Instance: row, Announcement: a, Causes: causes, Gone: gone})
	}
	slices.SortFunc(rows, func(a, b verdict.Instance) int {
		return cmp.Or(cmp.Compare(a.GetRole(), b.GetRole()), cmp.Compare(a.GetName(), b.GetName()), cmp.Compare(a.GetAddress(), b.GetAddress()))
	})
	return rows
}

// processes merges the members' registrations.
func processes(state *cluster.State, members []member) []*process {
	var all []*process
	find := func(a *consensusv1.Announcement) (p *process, known bool) {
		at := slot{kind: a.GetKind(), name: a.GetName()}
		if at.kind == consensusv1.ServiceKind_SERVICE_KIND_PROXY {
			at.address = a.GetAddress()
		}
		if i := slices.IndexFunc(all, func(p *process) bool {
			return p.slot == at && p.latest.GetRun() == a.GetRun() && p.latest.GetAddress() == a.GetAddress()
		}); i >= 0 {
			return all[i], true
		}
		all = append(all, &process{slot: at, latest: a})
		return all[len(all)-1], false
	}
	for _, m := range members {
		for _, r := range m.description.GetServices() {
			p, known := find(r.GetAnnouncement())
			if age := time.Duration(r.GetAgeMs()) * time.Millisecond; !known || age < p.age {
				p.latest, p.age, p.silent = r.GetAnnouncement(), age, age >= state.Timing.Of(silenceTimeout)
			}
			p.joined, p.draining = p.joined || !r.GetEnded(), p.draining || r.GetAnnouncement().GetDraining()
		}
	}
	return all
}

// replaced reports whether another process of the same service instance has succeeded one that is not
// running.
func replaced(p *process, all []*process) bool {
	return slices.ContainsFunc(all, func(other *process) bool {
		same := other.slot == p.slot
		if id, otherID := p.latest.GetMemberId(), other.latest.GetMemberId(); id != 0 && otherID != 0 {
			same = other.slot.kind == p.slot.kind && id == otherID
		}
		return same && (other.running() || other.age < p.age)
	})
}

// memberRemoved reports whether the process was part of a standalone member that is no longer in the
// cluster.
func memberRemoved(p *process, state *cluster.State) bool {
	id := p.latest.GetMemberId()
	return id != 0 && state.Member(id).ID == 0
}

func serviceRole(kind consensusv1.ServiceKind) statusv1.Role {
	return map[consensusv1.ServiceKind]statusv1.Role{
		consensusv1.ServiceKind_SERVICE_KIND_PROXY:         statusv1.Role_ROLE_PROXY,
		consensusv1.ServiceKind_SERVICE_KIND_WATCH_HUB:     statusv1.Role_ROLE_WATCH_HUB,
		consensusv1.ServiceKind_SERVICE_KIND_LEASE_SERVICE: statusv1.Role_ROLE_LEASE_SERVICE,
	}[kind]
}
