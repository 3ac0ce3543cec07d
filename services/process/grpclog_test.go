package process

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyTheErrorsOfGRPCItselfAreLogged(t *testing.T) {
	var output strings.Builder
	logger := newGRPCLogger(&output)
	logger.Errorf("Failed to parse Content-Type %s", "ERROR: [core]")
	require.Empty(t, output.String())
	logger.Errorln("[core]", "cannot encode")
	require.Contains(t, output.String(), "cannot encode")
}
