package testutil_test

import (
	"flag"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/testutil"
)

func TestTheSeedIsFixedUnlessALongRunIsAskedFor(t *testing.T) {
	original := flag.CommandLine
	t.Cleanup(func() { flag.CommandLine = original })
	flag.CommandLine = flag.NewFlagSet("test", flag.ContinueOnError)
	flag.Duration("duration", 0, "")
	t.Setenv("HOLDFAST_SEED", "")
	require.Equal(t, uint64(1), testutil.Seed(t))

	require.NoError(t, flag.Set("duration", "1m"))
	first := testutil.Seed(t)
	require.NotEqual(t, first, testutil.Seed(t))

	t.Setenv("HOLDFAST_SEED", "42")
	require.Equal(t, uint64(42), testutil.Seed(t))
}
