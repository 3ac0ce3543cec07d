package replay

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/cli/internal/backup/archive"
)

func TestChooseSaysWhyNoTimelineFits(t *testing.T) {
	all := []archive.Timeline{{ID: 1, Snapshots: []archive.Snapshot{{Timeline: 1, Revision: 5}}}}
	for want, target := range map[string]Target{
		"the backup has no timeline 9":                      {Timeline: 9},
		"timeline 1 has no snapshot from before revision 4": {Timeline: 1, Revision: 4},
		"the backup begins after revision 4":                {Revision: 4},
	} {
		_, err := new(Replayer).choose(t.Context(), all, target)
		require.EqualError(t, err, want+seeList)
	}
}
