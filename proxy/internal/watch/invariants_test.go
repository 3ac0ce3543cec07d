//go:build invariants || race

package watch

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestInvalidChangesOfStatePanic(t *testing.T) {
	for _, change := range [][2]state{
		{starting, suspended},
		{registered, starting},
		{suspended, suspended},
		{suspended, withholding},
		{compacted, registered},
		{canceled, registered},
		{canceled, canceled},
	} {
		c := NewCore(DefaultLimits(), unlimited{}, func() uint64 { return 1 })
		require.Panics(t, func() { c.enter(&Watch{state: change[0]}, change[1]) }, change)
	}
}

func TestRevisionsThatGoBackPanic(t *testing.T) {
	event := func(c *Core, w *Watch) {
		c.push(w, events(t, "10 k:10"), 0, 1)
		c.Next()
	}
	progress := func(revision int64) func(*Core, *Watch) {
		return func(c *Core, w *Watch) { c.notice(w, revision) }
	}
	for name, steps := range map[string][2]func(*Core, *Watch){
		"a repeated event":                     {event, event},
		"an event that a notification covered": {progress(10), event},
		"a notification below an event":        {event, progress(9)},
	} {
		c, w := NewCore(DefaultLimits(), unlimited{}, func() uint64 { return 1 }), &Watch{}
		steps[0](c, w)
		require.Panics(t, func() { steps[1](c, w) }, name)
	}
}
