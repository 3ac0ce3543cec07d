package mvcc

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/services/testutil"
)

// plainHistory is a history without any encoding.
type plainHistory struct {
	records []record
	lease   int64
}

func (p plainHistory) at(main int64) (last record) {
	for _, r := range p.records {
		if r.rev.Main <= main {
			last = r
		}
	}
	return last
}

func decoded(h history) plainHistory {
	p := plainHistory{lease: h.lease}
	h.between(0, math.MaxInt64, func(r record) bool {
		p.records = append(p.records, r)
		return true
	})
	return p
}

// mirrored is an index and the plain map that it must equal.
type mirrored struct {
	snapshot
	plain map[string]plainHistory
}

// anyNumber returns a number of any length, often one at which the length of its encoding changes.
func anyNumber(random *rand.Rand) int64 {
	if random.IntN(2) == 0 {
		return int64(random.Uint64()) >> random.IntN(64)
	}
	return int64(1)<<(7*random.IntN(10)) - random.Int64N(3)
}

// anyKey returns one of some hundred keys. Many are prefixes of others, and a few fill a node alone.
func anyKey(random *rand.Rand) string {
	key := []byte{byte(random.IntN(3))}
	for range random.IntN(6) {
		key = append(key, []byte{0, 'a', 0xff}[random.IntN(3)])
	}
	if random.IntN(40) == 0 {
		return string(key[:1]) + strings.Repeat("a", keyBytesMax/(1+random.IntN(2))) + string(key[1:])
	}
	return string(key)
}

// write adds a revision with changes to some keys.
func (m *mirrored) write(random *rand.Rand, deleting bool) {
	m.rev++
	for sub := range 1 + random.Int64N(4) {
		key, r, lease := anyKey(random), record{rev: Revision{m.rev, sub}}, int64(0)
		if !deleting && random.IntN(4) > 0 {
			r.create, r.version, lease = anyNumber(random), max(anyNumber(random), 1), anyNumber(random)
		}
		m.tree.update(key, func(h history) history { return h.next(r, lease) })
		m.plain[key] = plainHistory{append(slices.Clone(m.plain[key].records), r), lease}
	}
}

// writeEach adds a revision that deletes or changes those of many keys that are in the index.
func (m *mirrored) writeEach(random *rand.Rand) {
	m.rev++
	keys := make([]string, random.IntN(100))
	for i := range keys {
		keys[i] = anyKey(random)
	}
	slices.Sort(keys)
	keys = slices.Compact(keys)
	r := record{rev: Revision{Main: m.rev}, version: random.Int64N(2)}
	m.tree.updateEach(keys, func(_ string, h history) history { return h.next(r, r.version) })
	for _, key := range keys {
		if p, ok := m.plain[key]; ok {
			m.plain[key] = plainHistory{append(slices.Clone(p.records), r), r.version}
		}
	}
}

// trim removes some of the records that a compaction at the latest revision but ten makes obsolete.
func (m *mirrored) trim(random *rand.Rand) {
	m.compact = max(m.compact, m.rev-10)
	for _, key := range slices.Sorted(maps.Keys(m.plain)) {
		p := m.plain[key]
		var dropped records
		for len(p.records) > 0 && random.IntN(8) > 0 {
			first := p.records[0]
			if first.rev.Main >= m.compact || first == p.at(m.compact) && !first.tombstone() {
				break
			}
			dropped, p.records = dropped.add(first), p.records[1:]
		}
		m.tree.update(key, func(h history) history { return h.trim(len(dropped)) })
		if m.plain[key] = p; len(p.records) == 0 {
			delete(m.plain, key)
		}
	}
}

// reload replaces the tree with one that is built at once.
func (m *mirrored) reload() {
	keys := slices.Sorted(maps.Keys(m.plain))
	m.tree = tree{root: &node{}, width: m.tree.width}
	m.tree.load(len(keys), func(i int) *entry {
		e := &entry{key: keys[i], lease: m.plain[keys[i]].lease}
		for _, r := range m.plain[keys[i]].records {
			e.records = e.records.add(r)
		}
		return e
	})
}

func (m *mirrored) verify(t *testing.T, random *rand.Rand) {
	t.Helper()
	keys := slices.Sorted(maps.Keys(m.plain))
	require.Equal(t, len(keys), m.tree.root.size)
	for range 6 {
		from, end := anyKey(random), []string{anyKey(random), anyKey(random), openEnd, ""}[random.IntN(4)]
		rev := max(m.compact, m.rev-random.Int64N(4)*random.Int64N(30), 1)
		var want, got []string
		var count int64
		for _, key := range keys {
			if inRange(key, []byte(from), []byte(end)) {
				if want = append(want, key); !m.plain[key].at(rev).tombstone() {
					count++
				}
			}
		}
		within := span{[]byte(from), []byte(end)}
		m.scan(within, func(key string, h history) bool {
			got = append(got, key)
			p, have := m.plain[key], decoded(h)
			if r, _ := h.at(rev); r != p.at(rev) || have.lease != p.lease || !slices.Equal(have.records, p.records) {
				t.Fatalf("key %q at %d is %v of %v, want %v", key, rev, r, have, p)
			}
			return true
		})
		require.True(t, slices.Equal(want, got), "keys from %q to %q", from, end)
		require.Equal(t, count, m.count(within, rev), "count from %q to %q at %d", from, end, rev)
		rank, _ := slices.BinarySearch(keys, from)
		require.Equal(t, rank, m.tree.rank(from))
		if rank < len(keys) {
			require.Equal(t, m.plain[keys[rank]], decoded(m.tree.historyAt(rank)))
		}
	}
}

// requireShape checks that no node is overfull, and returns the depth, which all leaves must share.
func requireShape(t *testing.T, tr *tree, n *node) (depth int) {
	t.Helper()
	require.LessOrEqual(t, n.keys.len(), tr.width)
	for i, child := range n.children {
		below := 1 + requireShape(t, tr, child)
		require.True(t, i == 0 || below == depth)
		depth = below
	}
	return depth
}

// The tree and its snapshots of any age equal a plain map, while the tree grows and shrinks.
func TestTheTreeEqualsAMap(t *testing.T) {
	seed := testutil.Seed(t)
	for _, width := range []int{4, 5, 9, treeWidth} {
		random := rand.New(rand.NewPCG(seed, uint64(width)))
		m := &mirrored{tree: tree{root: &node{}, width: width}, plain: map[string]plainHistory{}}
		var snapshots []*mirrored
		for step := range 1500 {
			m.write(random, step%750 > 300)
			switch n := random.IntN(200); {
			case n < 1:
				m.reload()
			case n < 5:
				m.trim(random)
			case n < 25:
				taken := &mirrored{snapshot: m.snapshot, plain: maps.Clone(m.plain)}
				taken.tree = m.tree.snapshot()
				snapshots = append(snapshots, taken)
			case n < 45:
				m.verify(t, random)
				requireShape(t, &m.tree, m.tree.root)
			case n < 55:
				m.writeEach(random)
			}
		}
		for _, taken := range snapshots {
			taken.verify(t, random)
		}
	}
}

func TestAnEmptiedTreeKeepsNoNodes(t *testing.T) {
	s := loaded(t, 5000, 5000)
	_, _, err := s.DeleteRange(&pb.DeleteRangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}, Env{})
	require.NoError(t, err)
	for s.SkipTo(s.Revision() + 1); s.Compacting(); {
		s.CompactStep(100, 100)
	}
	require.True(t, s.tree.root.leaf())
	require.Empty(t, s.tree.root.keys)
}

// A step stands for a leaf that is counted, or for stepEntries keys that are listed.
func TestAListInPagesTakesLinearTime(t *testing.T) {
	random := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	for _, writes := range []int{0, 5} {
		stepsFor := func(keys int) (steps int) {
			listInPages(t, loaded(t, keys, keys), random, writes, func() error { steps++; return nil })
			return steps
		}
		few, many := stepsFor(10_000), stepsFor(100_000)
		require.Less(t, many, 16*few, "with %d writes", writes)
	}
}

func TestAStoppedCountIsNotRemembered(t *testing.T) {
	const keys = 5 * treeWidth * treeWidth
	s := loaded(t, keys, 2*keys)
	all := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, CountOnly: true, Revision: keys + 1}
	steps := 0
	resp, err := s.View().Paced(func() error {
		if steps++; steps > 3*treeWidth/2 {
			return errors.New("the client has gone")
		}
		return nil
	}).Range(all, nil)
	require.NoError(t, err)
	require.Less(t, resp.Count, int64(keys))
	resp, err = s.View().Range(all, nil)
	require.NoError(t, err)
	require.EqualValues(t, keys, resp.Count)
}

// Readers share the counts that branches remember, with each other and with the writer, which copies them.
func TestCountsAtOlderRevisionsWhileWriting(t *testing.T) {
	random := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	s := New()
	s.tree.width = 4
	keysAt := map[int64]int64{1: 0}
	var readers sync.WaitGroup
	for step := range 3000 {
		var err error
		if key := benchKey(random.IntN(200)); random.IntN(3) == 0 {
			_, _, err = s.DeleteRange(&pb.DeleteRangeRequest{Key: key}, Env{})
		} else {
			_, _, err = s.Put(&pb.PutRequest{Key: key}, Env{})
		}
		require.NoError(t, err)
		keysAt[s.rev] = int64(s.tree.root.live)
		if step%500 == 499 {
			require.NoError(t, s.Compact(s.rev-50))
		}
		s.CompactStep(3, 3)
		if step%5 != 0 {
			continue
		}
		v, rev := s.View(), max(s.compact, 1, (s.rev-random.Int64N(100))/20*20)
		want := keysAt[rev]
		readers.Go(func() {
			all := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, CountOnly: true, Revision: rev}
			for range 2 {
				if resp, err := v.Range(all, nil); err != nil || resp.Count != want {
					t.Errorf("%d keys at revision %d, want %d; error %v", resp.GetCount(), rev, want, err)
				}
			}
		})
	}
	readers.Wait()
}

// The long keys come in pairs that differ only in their last byte, so branches must hold them too.
func TestLongKeysDoNotSlowTheCompactionOfOthers(t *testing.T) {
	const short, pairs, keyBytes = 5000, 5, 100_000
	s := loaded(t, short, short)
	for i := range 2 * pairs {
		key := fmt.Appendf(benchKey(i/2*7919%short), "%0*d", keyBytes, i%2)
		_, _, err := s.Put(&pb.PutRequest{Key: key}, Env{})
		require.NoError(t, err)
	}
	_, _, err := s.DeleteRange(&pb.DeleteRangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}, Env{})
	require.NoError(t, err)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for s.SkipTo(s.Revision() + 1); s.Compacting(); {
		s.CompactStep(100, 100)
	}
	runtime.ReadMemStats(&after)
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(short*keyBytesMax+100*pairs*keyBytes))
	require.True(t, s.tree.root.leaf())
}

func TestALongKeyIsStoredOnce(t *testing.T) {
	const keys, keyBytes = 200, 2 * keyBytesMax
	before, s := liveHeap(), New()
	for i := range keys {
		_, _, err := s.Put(&pb.PutRequest{Key: append(benchKey(i*7919%keys), make([]byte, keyBytes)...)}, Env{})
		require.NoError(t, err)
	}
	require.Less(t, (liveHeap()-before)/keys, int64(keyBytes*3/2))
	require.EqualValues(t, keys, s.View().Keys())
}

func TestTheMemoryOfAKey(t *testing.T) {
	const keys, overheadMax = 20_000, 32
	before, s := liveHeap(), New()
	for i := range keys {
		_, _, err := s.Put(&pb.PutRequest{Key: fmt.Appendf(nil, "%032d", i*7919%keys)}, Env{})
		require.NoError(t, err)
	}
	require.Less(t, (liveHeap()-before)/keys, int64(32+overheadMax))
	require.EqualValues(t, keys, s.View().Keys())
}
