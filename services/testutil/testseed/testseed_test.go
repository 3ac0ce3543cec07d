package testseed_test

import (
	"flag"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/testutil/testseed"
)

func TestTheSeedIsFixedUnlessALongRunIsAskedFor(t *testing.T) {
	original := flag.CommandLine
	t.Cleanup(func() { flag.CommandLine = original })
	flag.CommandLine = flag.NewFlagSet("test", flag.ContinueOnError)
	flag.Duration("duration", 0, "")
	t.Setenv("HOLDFAST_SEED", "")
	require.Equal(t, uint64(1), testseed.For(t))

	require.NoError(t, flag.Set("duration", "1m"))
	first := testseed.For(t)
	require.NotEqual(t, first, testseed.For(t))

	t.Setenv("HOLDFAST_SEED", "42")
	require.Equal(t, uint64(42), testseed.For(t))
}
