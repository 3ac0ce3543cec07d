package version_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/base/version"
)

func TestCheckPeer(t *testing.T) {
	for _, theirs := range []string{"", "0.1.0-dev", "0.9.0-dev", "v0.9.0", "0.9.12"} {
		require.ErrorContains(t, version.CheckPeer(theirs),
			"stop all processes and upgrade them together, or upgrade them all to 0.10 first", theirs)
	}
	for _, theirs := range []string{version.Holdfast, "0.10.0-dev", "v0.10.0", "v0.90.1", "1.0.0", "nightly"} {
		require.NoError(t, version.CheckPeer(theirs), theirs)
	}
}
