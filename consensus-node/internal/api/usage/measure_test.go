package usage

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
)

// stored is one revision. Its index in a store is its main revision.
type stored struct {
	key     string
	size    int
	current bool
}

type store struct {
	revisions []stored
	reads     int
	zeros     [1000]byte
}

func newStore(revisions ...stored) *store {
	slices.SortStableFunc(revisions, func(a, b stored) int { return strings.Compare(a.key, b.key) })
	return &store{revisions: revisions}
}

func (s *store) Revision() int64 { return int64(len(s.revisions)) }

func (s *store) EachRevision(prefix string, fn func(string, mvcc.Revision, bool) bool) {
	for i, r := range s.revisions {
		if strings.HasPrefix(r.key, prefix) && !fn(r.key, mvcc.Revision{Main: int64(i)}, r.current) {
			return
		}
	}
}

func (s *store) Row(rev mvcc.Revision) ([]byte, error) {
	s.reads++
	return s.zeros[:s.revisions[rev.Main].size], nil
}

func TestGroupsThatInterleaveAreExact(t *testing.T) {
	s := newStore(
		stored{"/a/1", 1, true}, stored{"/a/b/1", 10, false}, stored{"/a/b/1", 20, true}, stored{"/a/b/c/d", 40, true}, stored{"/a/c", 2, true},
		stored{"/a/d/gone", 100, false}, stored{"/a/e", 4, true}, stored{"flat", 500, true}, stored{"flatter", 600, true})
	rows := func(prefix string, depth int) (rows []string) {
		response, err := measure(t.Context(), s, s, prefix, depth)
		require.NoError(t, err)
		for _, p := range append(response.GetPrefixes(), response.GetTotal()) {
			rows = append(rows, fmt.Sprintf("%s %d %d %d", p.GetPrefix(), p.GetKeys(), p.GetRevisions(), p.GetBytes()))
		}
		return rows
	}
	require.Equal(t, []string{"flatter 1 1 600", "flat 1 1 500", "/a/d/ 0 1 100", "/a/b/ 2 3 70", "/a/ 3 3 7", " 7 9 1277"}, rows("", 2))
	require.Equal(t, []string{"/a/b/c/ 1 1 40", "/a/b/1 1 2 30", "/a/b/ 2 3 70"}, rows("/a/b/", 1))
}

func TestLargeKeySpacesAreSampled(t *testing.T) {
	var revisions []stored
	for i := range 150_000 {
		revisions = append(revisions, stored{fmt.Sprintf("/big/%06d", i), i * 7919 % 1000, true}, stored{fmt.Sprintf("flat%06d", i), 100, true})
	}
	s := newStore(revisions...)
	response, err := measure(t.Context(), s, s, "/", 1)
	require.NoError(t, err)
	require.InEpsilon(t, 150_000*500, response.GetTotal().GetBytes(), 0.05)
	require.Less(t, s.reads, 5000)

	s.reads = 0
	response, err = measure(t.Context(), s, s, "", 2)
	require.NoError(t, err)
	require.Equal(t, readsMax, s.reads)
	require.Len(t, response.GetPrefixes(), prefixesMax)
	require.Equal(t, "/big/", string(response.GetPrefixes()[0].GetPrefix()))
	require.EqualValues(t, 300_000, response.GetTotal().GetKeys())
	require.InEpsilon(t, 150_000*600, response.GetTotal().GetBytes(), 0.05)

	for i := range 100 {
		revisions = append(revisions, stored{fmt.Sprint("late/", i), 1000, true})
	}
	s = newStore(revisions...)
	response, err = measure(t.Context(), s, s, "", 2)
	require.NoError(t, err)
	require.EqualValues(t, 100*1000, response.GetPrefixes()[1].GetBytes(), "a prefix of large values after the budget is used up")

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	s.reads = 0
	_, err = measure(ctx, s, s, "", 2)
	require.ErrorIs(t, err, context.Canceled)
	require.LessOrEqual(t, s.reads, 1024)
}
