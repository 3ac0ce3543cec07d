package pairwise

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

func dimensions() []Dimension {
	return []Dimension{{"a", []string{"1", "2"}}, {"b", []string{"1", "2"}}, {"c", []string{"1", "2"}}}
}

func TestMissed(t *testing.T) {
	missed, total := Missed(dimensions(), []Row{{"a": "1", "b": "1", "c": "1"}, {"a": "1", "b": "2", "c": "2"}, {"a": "2", "b": "1", "c": "2"}})
	require.Equal(t, []string{"a=2,b=2", "a=2,c=1", "b=2,c=1"}, missed)
	require.Equal(t, 12, total)
}

func TestCoverNeedsFewerRowsThanAllCombinations(t *testing.T) {
	draw := func() []Row { return Cover(rand.New(rand.NewPCG(1, 0)), dimensions(), 6) }
	missed, _ := Missed(dimensions(), draw())
	require.Empty(t, missed)
	first := draw()
	require.Len(t, first, 6)
	require.Equal(t, first, draw())
}

func TestAFurtherDimensionChangesNoOtherChoice(t *testing.T) {
	before := Cover(rand.New(rand.NewPCG(1, 0)), dimensions(), 8)
	after := Cover(rand.New(rand.NewPCG(1, 0)), append(dimensions(), Dimension{"d", []string{"1", "2", "3"}}), 8)
	for _, row := range after {
		delete(row, "d")
	}
	require.Equal(t, before, after)
}
