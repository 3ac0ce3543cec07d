package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestALaterSearchStartsAtThePreviousLimit(t *testing.T) {
	ladder := []int{32, 48, 64, 96, 128}
	require.Equal(t, 2, nextAttempt(ladder, 0))
	require.Equal(t, 3, nextAttempt(ladder, 96))
	require.Equal(t, 2, nextAttempt(ladder[:3], 96), "after a success, the next lower limit")
	require.Equal(t, 0, nextAttempt(ladder[4:], 96), "after a failure, the next higher limit")
}
