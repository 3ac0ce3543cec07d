package differential_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/api/differential"
	"github.com/holdfastdb/holdfast/tests/internal/budget"
)

// Random auth changes, and requests by random users, get the same responses as from etcd.
func TestAuth(t *testing.T) {
	t.Parallel()
	compareAuth(t, *systemFlag)
}

func compareAuth(t *testing.T, system string) {
	t.Helper()
	const requests = 2000 // enough to enable auth and use it
	generator := differential.NewAuthGenerator(seed(t))
	ours, etcd := systems(t, system, "--bcrypt-cost=4")
	pair := differential.NewPair(ours.Conn(t, ours.Endpoints()[0]), etcd.Conn(t, etcd.Endpoints()[0]))
	found := 0
	for i := range budget.Rounds(requests, *durationFlag) {
		op := generator.Next()
		answer, difference := pair.Do(t.Context(), op)
		if difference != nil {
			difference.At = i
			t.Error(difference)
			if found++; found >= *moreFlag {
				break
			}
		}
		generator.Learn(op, answer)
	}
	t.Log("\n" + pair.Covered())
	for _, want := range []string{"AuthEnable: OK", "Authenticate: OK", "Put: OK", "Put: etcdserver: permission denied"} {
		require.Contains(t, pair.Covered(), want)
	}
}
