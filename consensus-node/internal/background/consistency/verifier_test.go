package consistency

import (
	"testing"

	"github.com/stretchr/testify/require"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

func TestLeasesAreComparedAtTheSameSequence(t *testing.T) {
	own := &statusv1.TableSums{LeaseSequence: 7, AllLeases: new(uint32(2))}
	for name, c := range map[string]struct {
		theirs *statusv1.TableSums
		same   bool
	}{
		"equal":            {own, true},
		"edited":           {&statusv1.TableSums{LeaseSequence: 7, AllLeases: new(uint32(0))}, false},
		"another sequence": {&statusv1.TableSums{LeaseSequence: 8, AllLeases: new(uint32(3))}, true},
	} {
		same, known := compareTables(own, c.theirs)
		require.True(t, known, name)
		require.Equal(t, c.same, same, name)
	}
}
