package runninghash

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// disk is a member's record with the rows that store it.
type disk struct {
	*Record
	rows map[string][]byte
}

// open starts a member on a copy of the rows.
func open(t *testing.T, rows map[string][]byte, index, term uint64) *disk {
	t.Helper()
	d, state := &disk{rows: map[string][]byte{}}, *apply.New().View()
	maps.Copy(d.rows, rows)
	state.Index, state.Term = index, term
	var err error
	d.Record, err = Load(func(_ string, fn func(key, value []byte) error) error {
		for key, value := range d.rows {
			require.NoError(t, fn([]byte(key), value))
		}
		return nil
	}, &state)
	require.NoError(t, err)
	return d
}

func (d *disk) restart(t *testing.T) *disk { return open(t, d.rows, d.index, d.term) }

// apply applies entries of a term. A new term begins with an empty one.
func (d *disk) apply(term uint64, data ...string) *disk {
	if term != d.term {
		data = append([]string{""}, data...)
	}
	for _, one := range data {
		d.add(term, one, one)
	}
	return d
}

func (d *disk) add(term uint64, data, written string) {
	result := apply.Result{Batch: dbformat.Batch{Index: d.index + 1, Term: term, Encoded: [][]byte{[]byte(written)}}}
	d.Add([]byte(data), 1, &result)
	for _, row := range result.Batch.Rows {
		d.rows[string(row.Key)] = row.Value
	}
}

// differ compares both ways, and requires the same result.
func differ(t *testing.T, a, b *disk, earlier ...uint64) bool {
	t.Helper()
	found := a.Differs(a.index, b.Report(b.index, append(earlier, a.index))) != 0
	require.Equal(t, found, b.Differs(b.index, a.Report(a.index, append(earlier, b.index))) != 0)
	return found
}

func TestForksAreFoundAfterARestart(t *testing.T) {
	for name, tc := range map[string]struct {
		ownTerm, theirTerm uint64
		own, theirs        []string
		want               bool
	}{
		"equal terms":            {3, 3, []string{"a", "b", "c"}, []string{"x"}, true},
		"other terms":            {3, 4, []string{"a"}, []string{"a"}, true},
		"only one had elections": {2, 3, []string{"a", "b", "c"}, nil, true},
		"one lags":               {3, 3, []string{"a", "b", "c"}, []string{"a"}, false},
	} {
		for _, upgraded := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", upgraded: ", upgraded), func(t *testing.T) {
				own := open(t, nil, 0, 0).apply(2, "1", "2", "3")
				theirs := own.restart(t)
				if upgraded {
					own = open(t, nil, own.index, own.term)
				}
				own, theirs = own.apply(tc.ownTerm, tc.own...).restart(t), theirs.apply(tc.theirTerm, tc.theirs...).restart(t)
				require.Equal(t, tc.want, differ(t, own, theirs))
			})
		}
	}
}

func TestAnotherResultOfTheSameEntryIsFound(t *testing.T) {
	a := open(t, nil, 0, 0).apply(2, "1", "2", "3")
	b, upgraded := a.restart(t), open(t, nil, a.index, a.term)
	for _, d := range []*disk{a, b, upgraded} {
		d.apply(2, "4", "5")
	}
	before := a.index
	a.add(2, "put", "value")
	b.add(2, "put", "another value")
	upgraded.add(2, "put", "another value")
	require.True(t, differ(t, a, b))
	require.True(t, differ(t, a, upgraded, before))
	require.False(t, differ(t, b, upgraded, before))
}

// Members with one log lag, restart, install snapshots and run an earlier release, which leaves the rows as they are.
func TestEqualLogsNeverDiffer(t *testing.T) {
	random := rand.New(rand.NewPCG(testutil.Seed(t), 0))
	terms := []uint64{0, 2}
	for range 3 * recentMax {
		terms = append(terms, terms[len(terms)-1]+uint64(random.IntN(300)/299))
	}
	members := []*disk{open(t, nil, 0, 0), open(t, nil, 0, 0), open(t, nil, 0, 0)}
	for range 300 {
		i, other := random.IntN(len(members)), members[random.IntN(len(members))]
		d := members[i]
		to := min(d.index+uint64(random.IntN(1<<random.IntN(11))), uint64(len(terms)-1))
		switch random.IntN(12) {
		case 0:
			members[i] = d.restart(t)
		case 1:
			members[i] = other.restart(t)
		case 2:
			members[i] = open(t, d.rows, to, terms[to])
		default:
			for d.index < to {
				d.add(terms[d.index+1], fmt.Sprint(d.index), "")
			}
		}
		require.False(t, differ(t, members[i], other, d.index))
		require.Less(t, len(d.rows[marksKey]), 700)
	}
}

// The hash is stored, and compared between releases.
func TestTheHashIsStable(t *testing.T) {
	d := open(t, nil, 0, 0).apply(2, "a", "b")
	require.Equal(t, "00000000000000038c7f957e2bab3385", fmt.Sprintf("%x", d.rows[headKey]))
}

func TestOrigin(t *testing.T) {
	require.Equal(t, peerv1.Origin_ORIGIN_EMPTY, open(t, nil, 0, 0).apply(2, "a").restart(t).Origin())
	d := open(t, nil, 3, 1).apply(2, "a")
	require.Equal(t, peerv1.Origin_ORIGIN_RESTORED, d.Origin())
	d.Add(nil, 1, &apply.Result{Batch: dbformat.Batch{Index: d.index + 1, Term: 2}, Forced: true})
	require.Equal(t, peerv1.Origin_ORIGIN_FORCED, d.apply(3, "b").restart(t).Origin())
}

func TestJudge(t *testing.T) {
	agrees := Comparison{}
	differs := func(allies ...uint64) Comparison { return Comparison{DiffersAt: 9, AgreesWith: allies} }
	for name, tc := range map[string]struct {
		self   uint64
		others map[uint64]Comparison
		want   Verdict
	}{
		"no one answers":               {1, nil, Sound},
		"in the majority":              {1, map[uint64]Comparison{2: agrees, 3: differs()}, Sound},
		"outvoted":                     {1, map[uint64]Comparison{2: differs(3), 3: differs(2)}, Outvoted},
		"the third is down":            {1, map[uint64]Comparison{2: differs(3)}, Disputed},
		"the third is unchecked":       {1, map[uint64]Comparison{2: differs(), 3: {Unchecked: true}}, Disputed},
		"all are unchecked":            {1, map[uint64]Comparison{2: {Unchecked: true}, 3: {Unchecked: true}}, Sound},
		"all differ":                   {1, map[uint64]Comparison{2: differs(), 3: differs()}, Disputed},
		"the third is before the fork": {1, map[uint64]Comparison{2: differs(3), 3: agrees}, Sound},
		"a learner differs":            {1, map[uint64]Comparison{4: differs()}, Sound},
		"a learner is no ally":         {1, map[uint64]Comparison{2: differs(4), 4: differs(2)}, Disputed},
		"a learner is outvoted":        {4, map[uint64]Comparison{2: differs(3), 3: differs(2)}, Outvoted},
	} {
		got, _ := Judge(tc.self, []uint64{1, 2, 3}, tc.others)
		require.Equal(t, tc.want, got, name)
	}
}
