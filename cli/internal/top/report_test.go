package top

import (
	"testing"

	"github.com/stretchr/testify/require"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

func TestAnIncompleteReportIsAnError(t *testing.T) {
	require.NoError(t, newReport(&statusv1.LoadResponse{}, nil, "time", 5).problem(""))
	partial := newReport(&statusv1.LoadResponse{Incomplete: "the leader is down"}, nil, "time", 5)
	require.ErrorContains(t, partial.problem(""), "the leader is down")
}
