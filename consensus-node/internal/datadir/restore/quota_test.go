package restore_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir/restore"
	"github.com/holdfastdb/holdfast/services/base/failure"
)

func TestARestoreBeyondTheQuotaIsRefused(t *testing.T) {
	snapshot := write(t, sample("3.7.0"))
	unchecked, err := restore.Run(t.Context(), plan(t, snapshot))
	require.NoError(t, err)
	require.Greater(t, unchecked.QuotaNeeded, int64(100_000))

	p := plan(t, snapshot)
	p.QuotaBytes = unchecked.QuotaNeeded - 1
	_, err = restore.Run(t.Context(), p)
	require.ErrorContains(t, err, fmt.Sprintf("needs %d bytes", unchecked.QuotaNeeded))
	require.Equal(t, failure.ExitInput, failure.ExitCode(err))
	require.NoDirExists(t, p.Dir)

	p.QuotaBytes = unchecked.QuotaNeeded
	_, err = restore.Run(t.Context(), p)
	require.NoError(t, err)
}
