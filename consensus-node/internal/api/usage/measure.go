package usage

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/api"
)

// The index has no sizes, and reading every value would read the whole database. So sizes are sampled: the
// more revisions a group (the keys of one prefix) has, the more are skipped between two samples.
const (
	// exactRevisions is the number of revisions per group up to which every value is read, as long as the
	// scan has not reached readsMax.
	exactRevisions = 512
	// After readsMax reads in all, a group is sampled only each time its number of revisions doubles,
	// starting at lateRevisions. Smaller groups get the average size of all values read.
	readsMax      = 100_000
	lateRevisions = 8
	prefixesMax   = 100
)

type index interface {
	Revision() int64
	EachRevision(prefix string, fn func(key string, rev mvcc.Revision, current bool) bool)
}

type values interface {
	Row(rev mvcc.Revision) ([]byte, error)
}

// group counts the keys of one prefix.
type group struct {
	prefix                 string
	keys, revisions, bytes int64
	// sized is the number of revisions that bytes accounts for.
	sized int64
}

// scan divides keys, which arrive in order, into groups. Its memory does not depend on their number.
type scan struct {
	// open holds the groups that can still get keys. Each prefix extends the one before it.
	open    []group
	largest []group
	total   group
	// reads is the number of values read so far, and readBytes their total size.
	reads, readBytes int64
}

// measure groups the keys that start with prefix by their next depth segments, which end in '/' or ':'. It
// returns the total and the largest groups.
func measure(ctx context.Context, index index, values values, prefix string, depth int) (*statusv1.StorageResponse, error) {
	s, visited := scan{total: group{prefix: prefix}}, 0
	index.EachRevision(prefix, func(key string, rev mvcc.Revision, current bool) bool {
		g := s.groupOf(key, key[:len(prefix)+len(api.KeyPrefix(key[len(prefix):], depth))])
		if g.revisions++; current {
			g.keys++
		}
		unsized := g.revisions - g.sized
		if unsized*exactRevisions >= g.revisions && (s.reads < readsMax || unsized >= max(lateRevisions, g.sized)) {
			if stored, err := values.Row(rev); err == nil { // an old revision may be compacted already
				g.bytes, g.sized = g.bytes+unsized*int64(len(stored)), g.revisions
				s.reads, s.readBytes = s.reads+1, s.readBytes+int64(len(stored))
			}
		}
		visited++
		return visited%1024 != 0 || ctx.Err() == nil
	})
	for len(s.open) > 0 {
		s.closeLast()
	}
	s.keepLargest()
	response := &statusv1.StorageResponse{Revision: index.Revision(), Total: s.total.proto()}
	for _, g := range s.largest {
		response.Prefixes = append(response.Prefixes, g.proto())
	}
	return response, ctx.Err()
}

// groupOf returns the group of a key, and closes those that no later key can belong to.
func (s *scan) groupOf(key, prefix string) *group {
	for len(s.open) > 0 && !strings.HasPrefix(key, s.open[len(s.open)-1].prefix) {
		s.closeLast()
	}
	at, found := slices.BinarySearchFunc(s.open, len(prefix), func(g group, length int) int { return cmp.Compare(len(g.prefix), length) })
	if !found {
		s.open = slices.Insert(s.open, at, group{prefix: prefix})
	}
	return &s.open[at]
}

func (s *scan) closeLast() {
	g := s.open[len(s.open)-1]
	s.open = s.open[:len(s.open)-1]
	average := s.readBytes / max(1, s.reads)
	if g.sized > 0 {
		average = g.bytes / g.sized
	}
	g.bytes += (g.revisions - g.sized) * average
	s.total.keys, s.total.revisions, s.total.bytes = s.total.keys+g.keys, s.total.revisions+g.revisions, s.total.bytes+g.bytes
	if s.largest = append(s.largest, g); len(s.largest) == 4*prefixesMax {
		s.keepLargest()
	}
}

func (s *scan) keepLargest() {
	slices.SortFunc(s.largest, func(a, b group) int {
		return cmp.Or(cmp.Compare(b.bytes, a.bytes), strings.Compare(a.prefix, b.prefix))
	})
	s.largest = s.largest[:min(len(s.largest), prefixesMax)]
}

func (g group) proto() *statusv1.PrefixStorage {
	return &statusv1.PrefixStorage{Prefix: []byte(g.prefix), Keys: g.keys, Revisions: g.revisions, Bytes: g.bytes}
}
