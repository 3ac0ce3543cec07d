package failure_test

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/base/failure"
)

func TestWrapDoesNotRepeatThePrefixOfItsCause(t *testing.T) {
	t.Parallel()
	const text = "the raft log is damaged: the file is missing"
	require.EqualError(t, failure.Wrap(failure.Storage, "the raft log is damaged", errors.New(text)), text)
}
