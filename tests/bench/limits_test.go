package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestALaterSearchStartsAtThePreviousLimit(t *testing.T) {
	ladder := []int{32, 48, 64, 96, 128}
	require.Equal(t, ladder, openLimits(ladder, 0))
	require.Equal(t, 2, nextAttempt(ladder, 0))
	require.Equal(t, []int{96, 128}, openLimits(ladder, 96))
	require.Equal(t, 0, nextAttempt(openLimits(ladder, 96), 96))
}
