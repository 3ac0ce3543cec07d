package verdict

import (
	"testing"

	"github.com/stretchr/testify/require"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

func TestAWaitingLearnerEvensOutTheVoters(t *testing.T) {
	var c cluster
	for id, role := range []statusv1.Role{statusv1.Role_ROLE_LEADER, statusv1.Role_ROLE_FOLLOWER, statusv1.Role_ROLE_LEARNER} {
		c = append(c, Instance{Instance: &statusv1.Instance{MemberId: uint64(0xa0 + id), Role: role, Health: healthy}})
	}
	require.Contains(t, c.evenVoters().GetNextStep(), "`holdfast ctl member promote a2`")
	require.Equal(t, "Add or remove one voter.", c[:2].evenVoters().GetNextStep())
}
