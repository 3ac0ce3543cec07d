package verdict

import (
	"cmp"
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

// serviceNames has the roles of services.
var serviceNames = map[statusv1.Role]string{
	statusv1.Role_ROLE_PROXY: "proxy", statusv1.Role_ROLE_WATCH_HUB: "watch-hub", statusv1.Role_ROLE_LEASE_SERVICE: "lease-service",
}

// processes returns one row per Holdfast process. It relies on members preceding services.
func (c cluster) processes() (rows []*statusv1.Instance) {
	merged := map[Instance]bool{}
	for _, i := range c {
		if merged[i] {
			continue
		}
		row := proto.CloneOf(i.Instance)
		if i.GetMemberId() != 0 {
			for _, service := range c.servicesIn(i) {
				merged[service] = true
				absorb(row, service)
			}
		}
		rows = append(rows, row)
	}
	return rows
}

// servicesIn returns the services in the process of a standalone member, which announce its ID.
func (c cluster) servicesIn(member Instance) cluster {
	return c.where(func(s Instance) bool { return s.Announcement.GetMemberId() == member.GetMemberId() })
}

// absorb adds a service's problem and warnings to the row of its member.
func absorb(row *statusv1.Instance, service Instance) {
	row.Name, row.Version = cmp.Or(row.GetName(), service.GetName()), cmp.Or(row.GetVersion(), service.GetVersion()) // a joining member has no name yet
	// The services repeat the member's warnings up to a second late, so theirs count only if it did not answer.
	if row.GetHealth() == down && len(row.GetWarnings()) == 0 {
		row.Warnings = service.GetWarnings()
	}
	if service.GetReason() == "" || row.GetHealth() == down && service.GetHealth() == down {
		return
	}
	row.Health = max(row.GetHealth(), unhealthy)
	if !strings.Contains(row.GetReason(), service.GetReason()) {
		row.Reason = strings.TrimPrefix(row.GetReason()+"; "+serviceNames[service.GetRole()]+": "+service.GetReason(), "; ")
	}
}

// label returns the name, or the ID of a member that has never started.
func label(row *statusv1.Instance) string {
	return cmp.Or(row.GetName(), fmt.Sprintf("%x", row.GetMemberId()))
}
