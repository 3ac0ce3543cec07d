package replay

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/holdfastdb/holdfast/cli/internal/follow"
)

// The cases follow the rows of "Which cluster may take over" in DESIGN.md.
func TestWhichClusterMayTakeOver(t *testing.T) {
	const (
		ourID, otherID       = 0xa, 0xb
		own, ancestor, other = 1, 2, 3
		revision             = 10
	)
	type option func(*evidence)
	// timeline appends one, and the options after it describe it.
	timeline := func(id, generation uint64, last int64) option {
		return func(e *evidence) {
			written := end{ClusterID: id, LastRevision: last}
			e.timelines = append(e.timelines, timelineEvidence{end: written, generation: generation})
		}
	}
	last := func(e *evidence) *timelineEvidence { return &e.timelines[len(e.timelines)-1] }
	var (
		etcd       option = func(e *evidence) { e.Generation, e.origin = 0, follow.Origin{} }
		beganEmpty option = func(e *evidence) { e.origin.BeganEmpty = true }
		compacted  option = func(e *evidence) { e.compactRevision = revision }
		standby    option = func(e *evidence) { e.standbyWrites = true }
		lost       option = func(e *evidence) { last(e).generationLost = true }
		equalKeys  option = func(e *evidence) { last(e).equalKeys = true }
		sharedKey  option = func(e *evidence) { last(e).sharedKey = true }
		compatible option = func(e *evidence) { last(e).noContradiction = true }
		damaged    option = func(e *evidence) { last(e).damaged = true }

		ours, ahead          = timeline(ourID, own, 5), timeline(otherID, other, revision+1)
		foreign, withoutOne  = timeline(ourID, other, 5), timeline(ourID, 0, 5)
		anotherEtcd, unnamed = timeline(otherID, 0, 5), timeline(0, 0, 5)
	)
	for _, c := range []struct {
		name  string
		given []option
		want  verdict
	}{
		{"its standby has written past its snapshot", []option{ours, ahead, standby}, accepted},
		{"only its standby's timeline is left", []option{beganEmpty, foreign, standby}, accepted},
		{"the standby of an etcd with its ID has other keys", []option{etcd, withoutOne, standby}, unrelated},
		{"the standby of this etcd has its keys", []option{etcd, withoutOne, standby, compatible}, accepted},

		{"another generation has overtaken it", []option{ours, ahead, equalKeys}, replaced},
		{"another generation has not overtaken it", []option{ours, timeline(otherID, other, revision)}, accepted},
		{"it went back from an ancestor", []option{ours, timeline(ourID, ancestor, revision+1)}, accepted},
		{"only its ancestor was overtaken", []option{timeline(ourID, ancestor, 5), ahead}, accepted},
		{"etcd cannot know that it was overtaken", []option{etcd, withoutOne, sharedKey, ahead}, accepted},

		{"no writes", []option{beganEmpty}, accepted},
		{"no segment is left", []option{unnamed}, accepted},
		{"an earlier timeline has segments", []option{foreign, unnamed}, unrelated},

		{"its own generation", []option{beganEmpty, ours}, accepted},
		{"an ancestor with another ID", []option{timeline(otherID, ancestor, 5), foreign}, accepted},

		{"it began empty", []option{beganEmpty, foreign, equalKeys}, unrelated},
		{"it began empty, but the generation is lost", []option{beganEmpty, withoutOne, lost, sharedKey}, accepted},

		{"equal keys", []option{foreign, equalKeys, anotherEtcd}, accepted},
		{"a shared key", []option{anotherEtcd, sharedKey, foreign}, accepted},

		{"no contradiction", []option{withoutOne, compacted, compatible}, accepted},
		{"no contradiction with another ID", []option{anotherEtcd, compacted, compatible}, unrelated},
		{"no contradiction with a generation", []option{foreign, compacted, compatible}, unrelated},
		{"no contradiction with an earlier timeline", []option{withoutOne, compacted, compatible, foreign}, unrelated},
		{"compacted, and the generation is lost", []option{withoutOne, compacted, lost}, accepted},
		{"the generation is lost, and the keys differ", []option{withoutOne, lost}, unrelated},

		{"damage", []option{withoutOne, damaged, foreign}, accepted},
		{"damage with another ID", []option{anotherEtcd, damaged}, unrelated},
		{"damage with a generation", []option{foreign, damaged}, unrelated},

		{"only the same ID", []option{foreign}, unrelated},
		{"only the same ID, without generations", []option{etcd, withoutOne, compacted}, unrelated},
	} {
		e := evidence{
			ClusterID: ourID, Generation: own, revision: revision,
			origin: follow.Origin{Generations: []uint64{ancestor, own}},
		}
		for _, apply := range c.given {
			apply(&e)
		}
		assert.Equal(t, c.want, e.decide(), c.name)
		if c.want == accepted {
			assert.NoError(t, e.refusal(), c.name)
		} else {
			assert.ErrorIs(t, e.refusal(), ErrNotOwner, c.name)
		}
	}
}
