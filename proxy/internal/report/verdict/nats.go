package verdict

import (
	"cmp"
	"slices"
	"strings"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

func (i Instance) bus() *consensusv1.BusLink {
	return cmp.Or(i.Description.GetBus(), i.Announcement.GetHealth().GetBus())
}

// nats returns a row for NATS as the running processes see it, or nothing if none reports that it uses NATS.
func (c cluster) nats() ([]*statusv1.Instance, []*statusv1.Finding) {
	users := c.running().where(func(i Instance) bool { return i.bus() != nil })
	if len(users) == 0 {
		return nil, nil
	}
	var servers []string
	for _, user := range users {
		servers = append(servers, strings.Split(user.bus().GetServers(), ",")...)
	}
	slices.Sort(servers)
	row := &statusv1.Instance{Name: "nats", Role: statusv1.Role_ROLE_NATS, Address: strings.Join(slices.Compact(servers), ","), Health: healthy}
	const effect = "changes travel over direct streams, which adds load on the members"
	var f *statusv1.Finding
	switch cutOff := users.where(func(i Instance) bool { return !i.bus().GetConnected() }); len(cutOff) {
	case 0:
	case len(users):
		row.Health, row.Reason = down, "no process reports a connection"
		f = finding(failed, "Start NATS, or check --nats-url and the credentials.", "NATS is down: "+effect)
	default:
		row.Health, row.Reason = unhealthy, "not connected: "+cutOff.names()
		f = finding(degraded, "Check --nats-url, the credentials and the network there.", "NATS is unreachable from %s: "+effect, cutOff.names())
	}
	denied := users.natsDenials()
	if denied != nil && f == nil {
		row.Health, row.Reason = unhealthy, "permissions are missing"
	}
	silent := users.where(func(i Instance) bool { return i.bus().GetSilent() })
	if len(silent) > 0 && row.GetHealth() == healthy { // the other findings would explain it
		row.Health, row.Reason = unhealthy, "no messages arrive at "+silent.names()
		f = finding(degraded, "Check the routes between the NATS servers, and that all processes use one NATS account.",
			"NATS delivers no messages to %s: "+effect, silent.names())
	}
	return []*statusv1.Instance{row}, present(f, denied)
}

// natsDenials returns a finding that names the permissions that NATS refuses, or nil.
func (c cluster) natsDenials() *statusv1.Finding {
	var permissions []string
	for _, i := range c {
		permissions = append(permissions, i.bus().GetDenied()...)
	}
	if len(permissions) == 0 {
		return nil
	}
	slices.Sort(permissions)
	var refusals []string
	for _, permission := range slices.Compact(permissions) {
		refused := c.where(func(i Instance) bool { return slices.Contains(i.bus().GetDenied(), permission) })
		refusals = append(refusals, refused.names()+" may not "+permission)
	}
	return finding(degraded, "Grant them to the NATS users of these processes, which need no restart.",
		"NATS refuses permissions: %s", strings.Join(refusals, "; "))
}
