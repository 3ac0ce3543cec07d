package request

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWaitFor(t *testing.T) {
	type byState = [3]readWait // on a member that is current, catching up and late
	for read, want := range map[readTraits]byState{
		{}:                             {waitRevision, waitRevision, waitRevision},
		{periodic: true}:               {waitRevision, waitRevision, waitRevision},
		{keys: true}:                   {waitRevision, waitCatchUpIfLeader, redirectToLeader},
		{keys: true, periodic: true}:   {waitRevision, waitCatchUpIfLeader, redirectToLeader},
		{linear: true}:                 {waitReadIndex, waitCatchUp, redirectToLeader},
		{linear: true, keys: true}:     {waitReadIndex, waitCatchUp, redirectToLeader},
		{linear: true, periodic: true}: {waitHeartbeat, waitCatchUp, redirectToLeader},
		{linear: true, keys: true, periodic: true}: {waitHeartbeat, waitCatchUp, redirectToLeader},
	} {
		require.Equal(t, want, byState{waitFor(read, current), waitFor(read, catchingUp), waitFor(read, late)}, "%+v", read)
	}
}
