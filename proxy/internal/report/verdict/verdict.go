// Package verdict decides whether a cluster works, from what its members and services report. It is the one
// source of the findings in `holdfast status` and the console, and does no I/O.
//
// A process that does not answer reports no details, and a member that is cut off reports stale
// state. So the rules for what clients experience use only the rows and their causes, and take
// replicated state such as alarms from the leader. A missing detail never counts as a problem.
package verdict

import (
	"fmt"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

// Stalled is the reason of a voter that knows a leader but cannot confirm a read with a quorum.
const Stalled = "linearizable reads time out"

// WritesRefused begins the finding that says why the leader refuses writes.
const WritesRefused = "Writes are refused: "

// DegradedPrefix precedes the cause in the reason of a voter that is much slower than the others.
const DegradedPrefix = "degraded: "

const (
	ok       = statusv1.Severity_SEVERITY_OK
	warning  = statusv1.Severity_SEVERITY_WARNING
	degraded = statusv1.Severity_SEVERITY_DEGRADED
	failed   = statusv1.Severity_SEVERITY_FAILED

	healthy   = statusv1.Health_HEALTH_HEALTHY
	unhealthy = statusv1.Health_HEALTH_UNHEALTHY
	down      = statusv1.Health_HEALTH_DOWN
)

// Instance is a row of the overview with the answers behind it, each of which may be nil.
type Instance struct {
	*statusv1.Instance
	// Status and Description are those of a member.
	Status      *pb.StatusResponse
	Description *statusv1.DescribeResponse
	// Announcement is that of a service.
	Announcement *consensusv1.Announcement
	// Causes are those of the row's reason. No rule reads the reason itself.
	Causes *consensusv1.Causes
	// Gone is set for a separate service that has no connection to any node, and so gets no more work.
	Gone bool
	// Refuses is set for a member that runs, but refuses the proxy for lack of the cluster secret.
	Refuses bool
}

// Overview returns the overview of the instances, without the cluster ID.
func Overview(instances []Instance) *statusv1.OverviewResponse {
	c := cluster(instances)
	overview := &statusv1.OverviewResponse{Verdict: c.verdict(), Watches: c.watches()}
	for _, i := range c {
		overview.Instances = append(overview.Instances, i.Instance)
	}
	if current := c.current(); current != nil {
		overview.Leases = new(current.GetLeases())
	}
	return overview
}

// cluster is a list of instances in the order of the overview.
type cluster []Instance

func (c cluster) verdict() *statusv1.Verdict {
	own := c.processes()
	nats, natsFindings := c.nats()
	backups, backupFindings := c.backups()
	findings := slices.Concat(
		c.causes(own), natsFindings, backupFindings,
		[]*statusv1.Finding{c.nearQuota(), c.uncompacted(), c.evenVoters(), c.mixedVersions(), c.skewedClock()}, c.compression(), c.tooFar(), ownWarnings(own),
	)
	return &statusv1.Verdict{Findings: present(findings...), Processes: slices.Concat(own, nats, backups)}
}

func finding(severity statusv1.Severity, nextStep, format string, args ...any) *statusv1.Finding {
	return &statusv1.Finding{Severity: severity, Text: fmt.Sprintf(format, args...), NextStep: nextStep}
}

// present drops the nil results of rules that found nothing.
func present(findings ...*statusv1.Finding) []*statusv1.Finding {
	return slices.DeleteFunc(findings, func(f *statusv1.Finding) bool { return f == nil })
}

func (c cluster) where(keep func(Instance) bool) cluster {
	return slices.DeleteFunc(slices.Clone(c), func(i Instance) bool { return !keep(i) })
}

func (c cluster) withRole(roles ...statusv1.Role) cluster {
	return c.where(func(i Instance) bool { return slices.Contains(roles, i.GetRole()) })
}

func (c cluster) running() cluster {
	return c.where(func(i Instance) bool { return i.GetHealth() != down })
}

// names lists each name once.
func (c cluster) names() string {
	var names []string
	for _, i := range c {
		if name := label(i.Instance); !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return strings.Join(names, ", ")
}

// reportsNoSpace reports whether the member knows of a NOSPACE alarm.
func (i Instance) reportsNoSpace() bool { return len(i.Causes.GetNoSpaceAlarms()) > 0 }

// current returns the description of an up-to-date member, or nil.
func (c cluster) current() *statusv1.DescribeResponse {
	for _, m := range slices.Concat(c.withRole(statusv1.Role_ROLE_LEADER), c.voters().where(Instance.replicates)) {
		if m.Description != nil {
			return m.Description
		}
	}
	return nil
}

// watches returns the watches of all running proxies, or nil if one does not report them.
func (c cluster) watches() *uint64 {
	var sum uint64
	for _, proxy := range c.withRole(statusv1.Role_ROLE_PROXY).running() {
		health := proxy.Announcement.GetHealth()
		if health == nil || health.Watches == nil {
			return nil
		}
		sum += health.GetWatches()
	}
	return &sum
}
