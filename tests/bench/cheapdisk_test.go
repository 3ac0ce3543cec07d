package main

import (
	"bytes"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/impair"
)

func TestVolumeFiguresArePerNodeAndSecond(t *testing.T) {
	over2s := func(before, after []impair.Writes) volumeFigures {
		return volumeFiguresOf([]span{{
			before: sample{at: time.Unix(0, 0), volumes: before},
			after:  sample{at: time.Unix(2, 0), volumes: after},
		}})
	}
	before := []impair.Writes{{Requests: 100, Flushes: 10, Bytes: 1000}, {}}
	after := []impair.Writes{{Requests: 130, Flushes: 22, Bytes: 51_000}, {Requests: 10, Flushes: 8, Bytes: 30_000}}
	require.Equal(t, "  per node and second: 5.0 flushes, 10.0 IOPS, 20 kB", over2s(before, after).describe())
	require.Empty(t, over2s(nil, nil).describe())

	var line bytes.Buffer
	require.NoError(t, result{volumeFigures: over2s(after, after)}.writeLine(&line))
	require.Contains(t, line.String(), `"flushes_per_s":0,`, "an idle disk is a result")
}
