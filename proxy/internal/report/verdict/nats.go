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
	return []*statusv1.Instance{row}, present(f)
}
