package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestScalingChartComparesMedians(t *testing.T) {
	results := []result{{Row: "scale-lists-4", System: split, OpsPerS: 70}}
	require.Empty(t, scalingChart(results), "there is nothing to compare with")
	for _, rate := range []float64{10, 20, 90} {
		results = append(results, result{Row: "scale-lists-1", System: split, OpsPerS: rate})
	}
	chart := scalingChart(results)
	require.Contains(t, chart, ">3.5x<")
	require.NotContains(t, chart, ">0.0x<")
	require.NotContains(t, chart, "Keepalives")
}

func TestScalingChartKeepsTheHighestColumnBelowTheTitles(t *testing.T) {
	const highest = `y="80" width="36" height="130"`
	for _, rate := range []float64{80, 120, 500} {
		require.Contains(t, scalingChart([]result{
			{Row: "scale-lists-1", System: split, OpsPerS: 10},
			{Row: "scale-lists-8", System: split, OpsPerS: rate},
		}), highest)
	}
}
