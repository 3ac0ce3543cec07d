package describe

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

// eventsMax limits the events of each kind, so that regular compactions do not displace an election.
const eventsMax = 32

type event struct {
	at         time.Time
	kind, text string
}

// Events remembers what has recently happened to the cluster. The zero value is ready to use, also concurrently.
type Events struct {
	mu     sync.Mutex
	events []event // oldest first
}

// Defragmented records that the named member has finished a defragmentation.
func (e *Events) Defragmented(name string, took time.Duration) {
	e.add(time.Now(), "defragmentation", "%s was defragmented in %v", name, took.Round(time.Millisecond))
}

func (e *Events) add(now time.Time, kind, format string, args ...any) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.events = append(e.events, event{now, kind, strings.ToValidUTF8(fmt.Sprintf(format, args...), "?")})
	for i, newer := len(e.events)-1, 0; i >= 0; i-- {
		if e.events[i].kind != kind {
			continue
		}
		if newer++; newer > eventsMax {
			e.events = slices.Delete(e.events, i, i+1)
		}
	}
}

func (e *Events) list(now time.Time) (events []*statusv1.Event) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, event := range e.events {
		events = append(events, &statusv1.Event{AgeMs: uint64(max(0, now.Sub(event.at).Milliseconds())), Kind: event.kind, Text: event.text})
	}
	return events
}

// observation is the part of the cluster's state whose changes are events.
type observation struct {
	self, leader, term uint64
	// members has only those that have started, because the others have no name yet.
	members   map[uint64]member.Member
	degraded  map[uint64]string
	alarms    apply.Alarms
	compacted int64
}

// compare records the differences between two observations.
func (e *Events) compare(now time.Time, before, after observation) {
	name := func(id uint64) string {
		return cmp.Or(after.members[id].Name, before.members[id].Name, strconv.FormatUint(id, 16))
	}
	if after.leader != 0 && after.term != before.term {
		e.add(now, "leader", "%s became the leader in term %d", name(after.leader), after.term)
	}
	all := maps.Clone(after.members)
	maps.Copy(all, before.members)
	for _, id := range slices.Sorted(maps.Keys(all)) {
		was, listed := before.members[id]
		switch is, stays := after.members[id]; {
		case !stays:
			e.add(now, "member", "%s (%x) was removed", name(id), id)
		case !listed:
			e.add(now, "member", "%s (%x) joined", name(id), id)
		case was.Learner && !is.Learner && id != after.self: // its own report could precede the others' of its join
			e.add(now, "member", "%s (%x) was promoted to a voter", name(id), id)
		}
		switch was, is := before.degraded[id], after.degraded[id]; {
		case was == "" && is != "":
			e.add(now, "degraded", "%s became much slower than the others: %s", name(id), is)
		case was != "" && is == "":
			e.add(now, "degraded", "%s is no longer degraded", name(id))
		}
	}
	for _, alarm := range slices.Concat(before.alarms, after.alarms) {
		if !before.alarms.Holds(alarm) {
			e.add(now, "alarm", "%v alarm raised for %s", alarm.Type, name(alarm.Member))
		} else if !after.alarms.Holds(alarm) {
			e.add(now, "alarm", "%v alarm cleared for %s", alarm.Type, name(alarm.Member))
		}
	}
	if after.compacted > before.compacted {
		e.add(now, "compaction", "history compacted to revision %d", after.compacted)
	}
}
