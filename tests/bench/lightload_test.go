package main

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRecoveryIsThatOfTheSlowestKind(t *testing.T) {
	const lasted = 5 * time.Second
	start := time.Unix(100, 0)
	for _, slowFor := range []time.Duration{0, 2 * time.Second, lasted} {
		l := &lightLoad{}
		for at := -time.Second; at < lasted; at += lightEvery {
			for kind := range l.ops {
				op := timed{start.Add(at), time.Millisecond}
				if kind == lightEvent && at >= 0 && at < slowFor {
					op.took = never
				}
				l.ops[kind] = append(l.ops[kind], op)
			}
		}
		recovery, bad := l.judge(start, lasted)
		require.Equal(t, slowFor, recovery)
		require.InDelta(t, float64(slowFor)/float64(lasted)/lightKinds, bad, 0.01)
	}
}
