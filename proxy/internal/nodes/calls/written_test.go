package calls

import (
	"testing"

	"github.com/stretchr/testify/require"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

func TestStatusWaitsForTheHighestWrite(t *testing.T) {
	var c Client
	require.EqualValues(t, 1, c.written.minIndex(consensusv1.Method_METHOD_STATUS))
	for _, step := range []struct{ answered, want uint64 }{{7, 7}, {5, 7}, {0, unknownIndex}, {9, 9}} {
		c.written.record(&consensusv1.Answer{AppliedIndex: step.answered})
		require.Equal(t, step.want, c.written.minIndex(consensusv1.Method_METHOD_STATUS))
		require.Zero(t, c.written.minIndex(consensusv1.Method_METHOD_RANGE))
	}
}
