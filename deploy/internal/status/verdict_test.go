package status

import (
	"testing"

	"github.com/stretchr/testify/require"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

// Services that shut down cleanly leave the list, so all remaining rows can be healthy.
func TestAMissingRoleFails(t *testing.T) {
	overview := &statusv1.OverviewResponse{}
	add := func(role statusv1.Role) {
		overview.Instances = append(overview.Instances, &statusv1.Instance{Role: role, Health: statusv1.Health_HEALTH_HEALTHY})
	}
	add(statusv1.Role_ROLE_LEADER)
	require.EqualError(t, verdict(overview), "no watch-hub, no lease-service")
	add(statusv1.Role_ROLE_WATCH_HUB)
	add(statusv1.Role_ROLE_LEASE_SERVICE)
	require.NoError(t, verdict(overview))
}
