package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/cluster/quorum"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/network/certs"
)

// The conditions of --wait and --can-stop are decided here and not by the endpoint, because an upgrade needs them
// while the endpoints still run the previous release.

// lagMax is the number of log entries beyond which a member counts as catching up. Members answer at
// different moments, so under load none has a lag of 0 for certain.
const lagMax = 1000

// unhealthy returns why the cluster is not healthy, or nil if it is.
func (r report) unhealthy() []string {
	reasons := findingsFrom(r.GetVerdict(), statusv1.Severity_SEVERITY_DEGRADED)
	if reasons != nil {
		return reasons
	}
	reasons = unready(r.processes())
	if len(r.links().Missing()) > 0 {
		reasons = append(reasons, "not all voters are connected to each other")
	}
	if len(r.silent) > 0 {
		reasons = append(reasons, "no status from "+problems(r.silent))
	}
	return reasons
}

// obstacles returns why the named process must keep running, or nil if it can stop.
func (r report) obstacles(name string) []string {
	experience := r.GetVerdict().GetFindings()
	if len(experience) > 0 && experience[0].GetSeverity() == statusv1.Severity_SEVERITY_FAILED {
		return []string{experience[0].GetText()}
	}
	target, err := r.find(name)
	if err != nil {
		return []string{err.Error()}
	}
	others := slices.DeleteFunc(r.processes(), func(p *statusv1.Instance) bool { return p == target })
	var reasons []string
	voters, links := count(r.processes(), isVoter), r.links()
	delete(links, target.GetMemberId())
	if isVoter(target) && links.Spare(voters) < 0 {
		reasons = append(reasons, fmt.Sprintf("writes need %d of %d voters that are healthy and connected to each other",
			quorum.Of(voters), voters))
	}
	switch target.GetRole() {
	case statusv1.Role_ROLE_PROXY:
		// The instances include the proxies inside standalone members.
		if count(r.GetInstances(), isRunningProxy) == 1 && isRunningProxy(target) {
			reasons = append(reasons, "it is the only proxy")
		}
	case statusv1.Role_ROLE_WATCH_HUB, statusv1.Role_ROLE_LEASE_SERVICE:
		others = slices.DeleteFunc(others, isRunningProxy) // they are unhealthy while the target hangs
	default:
	}
	reasons = slices.Concat(reasons, unready(others), unusableCredentials(target))
	// Endpoints may be aliases, so only their number shows whether the table explains the silent ones.
	explained := count(r.processes(), func(p *statusv1.Instance) bool {
		return (p.GetMemberId() != 0 || p.GetRole() == statusv1.Role_ROLE_PROXY) && !isHealthy(p)
	})
	if len(r.silent) > explained {
		reasons = append(reasons, "no status from "+problems(r.silent))
	}
	return reasons
}

// find returns the one process with the name, member ID or address.
func (r report) find(name string) (*statusv1.Instance, error) {
	matches := slices.DeleteFunc(r.processes(), func(p *statusv1.Instance) bool {
		return p.GetName() != name && newRow(p).ID != name && p.GetAddress() != config.DialAddress(name)
	})
	switch len(matches) {
	case 0:
		return nil, fmt.Errorf("no member or service has the name, ID or address %q", name)
	case 1:
		return matches[0], nil
	}
	return nil, fmt.Errorf("%d processes match %q, so use the ID or address of one", len(matches), name)
}

// processes returns a new list of the members and separate services.
func (r report) processes() []*statusv1.Instance {
	return slices.DeleteFunc(slices.Clone(r.GetVerdict().GetProcesses()), func(p *statusv1.Instance) bool {
		return p.GetRole() == statusv1.Role_ROLE_NATS || p.GetRole() == statusv1.Role_ROLE_BACKUP
	})
}

// links returns the connections of the healthy voters.
func (r report) links() quorum.Links {
	links := quorum.Links{}
	for _, i := range r.GetInstances() {
		if isVoter(i) && isHealthy(i) {
			links[i.GetMemberId()] = i.GetDetails().GetRoundTripUs()
		}
	}
	return links
}

// unready describes the processes that are joining, catching up, or running with a problem.
func unready(processes []*statusv1.Instance) (reasons []string) {
	for _, p := range processes {
		r := newRow(p)
		switch name := cmp.Or(r.Name, r.ID); {
		case isDown(p):
			if r.Name == "" {
				reasons = append(reasons, name+" has been added, but has not joined")
			}
		case !isHealthy(p):
			reasons = append(reasons, fmt.Sprintf("%s is unhealthy (%s)", name, r.Reason))
		case r.Lag == nil:
			reasons = append(reasons, name+" is still joining")
		case *r.Lag > lagMax && r.ID != "" && p.GetRole() != statusv1.Role_ROLE_REPLICA: // a replica reports it itself
			reasons = append(reasons, fmt.Sprintf("%s is %d entries behind", name, *r.Lag))
		}
	}
	return reasons
}

// unusableCredentials returns the warnings about TLS files that would keep the process from connecting after a restart.
func unusableCredentials(p *statusv1.Instance) (reasons []string) {
	for _, warning := range p.GetWarnings() {
		if problem, ok := strings.CutSuffix(warning, certs.ProblemAdvice); ok {
			reasons = append(reasons, problem)
		}
	}
	return reasons
}

// conclusion returns the finding that says whether the condition of --can-stop, or else of --wait, holds.
func (r report) conclusion(canStop string) *statusv1.Finding {
	holds, fails, reasons := "The cluster is healthy", "The cluster is not healthy", r.unhealthy()
	if canStop != "" {
		holds, fails, reasons = canStop+" can be stopped", "Do not stop "+canStop, r.obstacles(canStop)
	}
	if len(reasons) == 0 {
		return &statusv1.Finding{Severity: statusv1.Severity_SEVERITY_OK, Text: holds}
	}
	text := fails + ": " + strings.Join(reasons, "; ")
	return &statusv1.Finding{Severity: statusv1.Severity_SEVERITY_FAILED, Text: text}
}

func count(instances []*statusv1.Instance, matches func(*statusv1.Instance) bool) (n int) {
	for _, i := range instances {
		if matches(i) {
			n++
		}
	}
	return n
}

func isHealthy(i *statusv1.Instance) bool { return i.GetHealth() == statusv1.Health_HEALTH_HEALTHY }

func isDown(i *statusv1.Instance) bool { return i.GetHealth() == statusv1.Health_HEALTH_DOWN }

func isRunningProxy(i *statusv1.Instance) bool {
	return i.GetRole() == statusv1.Role_ROLE_PROXY && !isDown(i)
}

func isVoter(i *statusv1.Instance) bool {
	role := i.GetRole()
	return role == statusv1.Role_ROLE_LEADER || role == statusv1.Role_ROLE_FOLLOWER || role == statusv1.Role_ROLE_VOTER
}
