package fanout

import (
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfastdb/holdfast/proxy/internal/watch"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// A stream remembers waitsMax waits of at least waitLeast. Older ones are added up.
const (
	waitsMax  = 4
	waitLeast = 100 * time.Microsecond
)

// delays records what has held up the events of one stream. It is safe for concurrent use. It is nil while tracing is
// off, and then records nothing.
type delays struct {
	// reported is when a late delivery of the stream last got a trace.
	reported atomic.Int64

	mu sync.Mutex
	// waits are the times in which the stream could send nothing, oldest first. current has a name if one lasts.
	waits   []wait
	current wait
	// detours has the watches that were ever behind their hub.
	detours map[*watch.Watch]detour
}

type wait struct {
	name       string
	start, end stage.Time
}

// detour is the last time in which a watch was not live at a hub.
type detour struct {
	// name is that of the stage, and hub the hub that the watch has left, if any.
	name string
	hub  routing.Hub
	// end is untilJoined while the detour lasts.
	end stage.Time
	// replayedTo is the last revision that the watch got as history, or untilJoined while it replays.
	replayedTo int64
}

const untilJoined = math.MaxInt64

// waitFor records that the stream is in the named stage from now on, or in none if name is empty.
func (d *delays) waitFor(name string) {
	if d == nil {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	ended := d.current
	if ended.name == name {
		return
	}
	ended.end = stage.Now()
	d.current = wait{name: name, start: ended.end}
	if ended.name == "" || ended.end.Sub(ended.start) < waitLeast {
		return
	}
	if len(d.waits) == waitsMax {
		if oldest := d.waits[0]; oldest.name == d.waits[1].name {
			d.waits[1].start -= oldest.end - oldest.start
		}
		d.waits = slices.Delete(d.waits, 0, 1)
	}
	d.waits = append(d.waits, ended)
}

// registered starts the detours of the watches that replay history or were suspended. watches is the number of the
// stream's watches. The caller holds the stream's lock.
func (d *delays) registered(registrations []watch.Registration, watches int) {
	if d == nil || len(registrations) == 0 {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.detours) > 2*watches {
		maps.DeleteFunc(d.detours, func(w *watch.Watch, _ detour) bool { return w.Done() })
	}
	for _, r := range registrations {
		if r.Replays() {
			d.begin(r.Watch, detour{replayedTo: untilJoined})
		} else if r.CatchesUp() {
			d.begin(r.Watch, detour{name: stage.CatchUp})
		}
	}
}

// left starts the detour of a watch that has left a hub.
func (d *delays) left(w *watch.Watch, hub routing.Hub) {
	if d == nil {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.begin(w, detour{name: stage.HubChange, hub: hub})
}

// begin starts a detour, unless the watch is on one. The caller holds d.mu.
func (d *delays) begin(w *watch.Watch, next detour) {
	last := d.detours[w]
	if last.end == untilJoined {
		return
	}
	if d.detours == nil {
		d.detours = map[*watch.Watch]detour{}
	}
	next.end = untilJoined
	next.replayedTo = max(next.replayedTo, last.replayedTo)
	d.detours[w] = next
}

// joined ends the detour of a watch that has caught up with its hub, when revision is the highest known one.
func (d *delays) joined(w *watch.Watch, revision int64) {
	if d == nil {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if last := d.detours[w]; last.end == untilJoined {
		last.end = stage.Now()
		last.replayedTo = min(last.replayedTo, revision)
		d.detours[w] = last
	}
}

// detourOf returns the last detour of a watch, which is zero if it had none.
func (d *delays) detourOf(w *watch.Watch) detour {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.detours[w]
}

// stages returns the waits that have ended.
func (d *delays) stages() []stage.Stage {
	d.mu.Lock()
	defer d.mu.Unlock()
	stages := make([]stage.Stage, len(d.waits))
	for i, w := range d.waits {
		stages[i] = stage.Stage{Name: w.name, Start: w.start, End: w.end}
	}
	return stages
}
