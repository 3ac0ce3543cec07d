package app_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
)

func TestPreviousValues(t *testing.T) {
	old := func(w *world) { w.put("k"); w.put("m") }
	inBubble(t, true, old, func(r *rig) {
		c := r.client("proxy1")
		c.watch(&watchv1.Registration{Id: 1, Key: []byte("k"), NextRevision: 3, PreviousKv: true})
		c.watch(all(2, 3))
		c.watch(&watchv1.Registration{Id: 3, Key: []byte("a"), RangeEnd: []byte("z"), NextRevision: 1, PreviousKv: true})
		r.sees(c, 1, 2)
		r.world.put("k") // its previous value is older than the window
		r.world.put("k")
		r.world.put("m")
		r.sees(c, 1, 5, "k=v3(v1)", "k=v4(v3)")
		r.sees(c, 2, 5, "k=v3", "k=v4", "m=v5")
		r.sees(c, 3, 5, "k=v1", "m=v2", "k=v3(v1)", "k=v4(v3)", "m=v5(v2)")
	})
}

// A node gives as many previous values at a time as make a message.
func TestManyPreviousValues(t *testing.T) {
	old := func(w *world) {
		for range 2 {
			for _, key := range []string{"a", "b", "c", "d", "e"} {
				w.put(key)
			}
		}
	}
	inBubble(t, true, old, func(r *rig) {
		c := r.client("proxy1")
		c.watch(&watchv1.Registration{Id: 1, Key: []byte("a"), RangeEnd: []byte("z"), NextRevision: 6, PreviousKv: true})
		r.sees(c, 1, 10, "a=v6(v1)", "b=v7(v2)", "c=v8(v3)", "d=v9(v4)", "e=v10(v5)")
	})
}

// A revision that is too long for a message comes in parts, to those who ask for the past and to those who watch.
func TestALongRevisionComesInParts(t *testing.T) {
	old := func(w *world) {
		w.put("a")
		w.put("b")
		w.put("c")
		w.delete("a", "b", "c")
	}
	inBubble(t, true, old, func(r *rig) {
		c := r.client("proxy1")
		c.watch(all(1, 4))
		r.sees(c, 1, 4, "a=", "b=", "c=")
		r.world.do(func() { r.world.drop = func(*feedv1.Message) bool { return true } })
		r.world.delete("a", "b")
		r.world.do(func() { r.world.drop = nil })
		r.world.put("c")
		r.sees(c, 1, 6, "a=", "b=", "c=", "a=", "b=", "c=v6")
	})
}

// However many keys a revision deletes, a hub asks a node for few of their values at a time.
func TestPreviousValuesOfALargeDeletion(t *testing.T) {
	var keys, want []string
	old := func(w *world) {
		for i := range 5000 {
			keys = append(keys, fmt.Sprintf("k%d", i))
			want = append(want, fmt.Sprintf("k%d=(v%d)", i, w.put(keys[i])))
		}
	}
	inBubble(t, true, old, func(r *rig) {
		c := r.client("proxy1")
		c.watch(&watchv1.Registration{Id: 1, Key: []byte("k"), RangeEnd: []byte("l"), NextRevision: 5001, PreviousKv: true})
		r.sees(c, 1, 5000)
		r.world.delete(keys...)
		r.sees(c, 1, 5001, want...)
		require.LessOrEqual(t, r.world.askedMost, 4)
	})
}

// Who wants the value of one key does not wait for those of a large deletion.
func TestFewPreviousValuesDoNotWaitForMany(t *testing.T) {
	var keys []string
	old := func(w *world) {
		w.pad = strings.Repeat(" ", 1000) // so that the window holds few of them
		w.put("a")
		for i := range 5000 {
			keys = append(keys, fmt.Sprintf("k%d", i))
			w.put(keys[i])
		}
	}
	inBubble(t, true, old, func(r *rig) {
		many, few := r.client("proxy1"), r.client("proxy2")
		many.watch(&watchv1.Registration{Id: 1, Key: []byte("k"), RangeEnd: []byte("l"), NextRevision: 5002, PreviousKv: true})
		few.watch(&watchv1.Registration{Id: 1, Key: []byte("a"), NextRevision: 5002, PreviousKv: true})
		r.sees(many, 1, 5001)
		r.sees(few, 1, 5001)
		begun := time.Now()
		r.world.delete(keys...)
		r.world.put("a")
		r.sees(few, 1, 5003, "a=v5003(v1)")
		require.Less(t, time.Since(begun), 100*time.Millisecond)
		_, _, position := many.at(1)
		require.EqualValues(t, 5001, position)
	})
}

// A hub that holds changes back while it fetches their previous values does not appear idle and
// behind.
func TestAHubThatWaitsForPreviousValuesIsAtWork(t *testing.T) {
	var keys []string
	old := func(w *world) {
		w.pad, w.lookUp = strings.Repeat(" ", 1000), 10*time.Millisecond
		for i := range 5000 {
			keys = append(keys, fmt.Sprintf("k%d", i))
			w.put(keys[i])
		}
	}
	inBubble(t, true, old, func(r *rig) {
		c := r.client("proxy1")
		c.watch(&watchv1.Registration{Id: 1, Key: []byte("k"), RangeEnd: []byte("l"), NextRevision: 5001, PreviousKv: true})
		r.sees(c, 1, 5000)
		time.Sleep(time.Second)
		r.world.delete(keys...)
		idle := c.idled()
		time.Sleep(4 * time.Second)
		_, _, position := c.at(1)
		require.EqualValues(t, 5000, position, "it still waits")
		require.Equal(t, idle, c.idled())
		r.eventually(func() bool { _, _, position = c.at(1); return position == 5001 })
		time.Sleep(3 * time.Second)
		require.Greater(t, c.idled(), idle)
	})
}
