package verdict

import (
	"fmt"
	"slices"
	"strings"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

// causes returns what clients experience, and then one finding for each further cause among the processes.
func (c cluster) causes(rows []*statusv1.Instance) []*statusv1.Finding {
	findings, voters := c.experience(), c.voters()
	lost := voters.where(func(m Instance) bool { return !m.replicates() })
	slow := voters.where(func(m Instance) bool { return m.Causes.GetDegraded() })
	stopped, troubled := withHealth(rows, down), withHealth(rows, unhealthy).without(lost).without(slow)
	if findings[0].GetSeverity() != ok && findings[0].GetText() != c.importing().GetText() {
		troubled = nil // they report that same problem
	}
	for _, role := range []statusv1.Role{statusv1.Role_ROLE_WATCH_HUB, statusv1.Role_ROLE_LEASE_SERVICE} {
		if c.noLeader() == nil && len(c.withRole(role).running()) == 0 { // a finding says that none runs
			stopped = stopped.without(c.withRole(role))
		}
	}
	gone := c.where(func(i Instance) bool { return i.Gone && len(c.withRole(i.GetRole()).running()) > 0 })
	stopped = stopped.without(gone)
	if refusals := c.refusals(); refusals != nil { // the count of voters would be wrong
		if c.noLeader() != nil {
			return present(refusals)
		}
		refusing := c.where(func(m Instance) bool { return m.Refuses })
		return append(findings, refusals, stopped.without(refusing).areDown(len(rows)))
	}
	margin, lostDown := c.margin(), lost.where(func(m Instance) bool { return m.GetHealth() == down })
	switch {
	case c.noLeader() != nil:
		if len(lostDown) > 0 {
			findings[len(findings)-1].Text += ". " + margin.GetText() + "; down: " + lostDown.names()
		}
		findings, margin = append(findings, stopped.without(voters).areDown(len(rows))), nil
	case len(lost) > 0 && len(lostDown) == len(lost):
		f := stopped.areDown(len(rows))
		f.Text += ". That leaves " + margin.GetText()
		f.NextStep += " " + margin.GetNextStep()
		findings, margin = append(findings, f), nil
	default:
		findings = append(findings, stopped.areDown(len(rows)))
	}
	if slices.ContainsFunc(voters, func(m Instance) bool { return m.Causes.GetWritesStalled() }) {
		margin = nil // voters whose disks hang still answer, so the count would be wrong
	}
	findings = append(findings, c.stillStarting(), c.missingLinks(), margin)
	return append(findings, slow.areSlow(), troubled.areUnhealthy(len(rows)), gone.areGone())
}

func withHealth(rows []*statusv1.Instance, health statusv1.Health) (c cluster) {
	for _, row := range rows {
		if row.GetHealth() == health {
			c = append(c, Instance{Instance: row})
		}
	}
	return c
}

// without drops the rows of the processes in others.
func (c cluster) without(others cluster) cluster {
	return c.where(func(i Instance) bool {
		return !slices.ContainsFunc(others, func(o Instance) bool {
			sameService := o.GetName() == i.GetName() && o.GetAddress() == i.GetAddress()
			return o.GetRole() == i.GetRole() && o.GetMemberId() == i.GetMemberId() && (o.GetMemberId() != 0 || sameService)
		})
	})
}

func (c cluster) areDown(processes int) *statusv1.Finding {
	return c.list(failed, "Restart what has stopped. If a process is running, check its log and the network to it.",
		fmt.Sprintf("%d of %d Holdfast processes down", len(c), processes))
}

// stillStarting returns a finding for the voters that refuse clients although the cluster works, or nil. To their
// clients they are still down.
func (c cluster) stillStarting() *statusv1.Finding {
	if c.noLeader() != nil {
		return nil
	}
	starting := c.voters().where(func(m Instance) bool { return m.Description.GetStarting() })
	return starting.list(failed, "Wait. If this lasts, check the member's log.", "Not serving clients yet")
}

func (c cluster) areGone() *statusv1.Finding {
	return c.list(warning, "Restart a service that has crashed. One that you have removed leaves the list in 5 minutes.",
		"Gone without shutting down; other instances do the work")
}

func (c cluster) areUnhealthy(processes int) *statusv1.Finding {
	return c.list(degraded, "See the reasons below.", fmt.Sprintf("%d of %d Holdfast processes unhealthy", len(c), processes))
}

func (c cluster) areSlow() *statusv1.Finding {
	return c.list(degraded, "Check the disk, CPU or network that is named below. A member returns by itself once it is fast again.",
		"Much slower than the other voters, which take over the work")
}

// list returns a finding that names the instances, or nil if there are none.
func (c cluster) list(severity statusv1.Severity, nextStep, text string) *statusv1.Finding {
	if len(c) == 0 {
		return nil
	}
	names := make([]string, len(c))
	for n, i := range c {
		names[n] = label(i.Instance)
	}
	return finding(severity, nextStep, "%s: %s", text, strings.Join(names, ", "))
}
