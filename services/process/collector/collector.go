// Package collector tunes the garbage collector of a process.
//
// By default Go collects when the heap has grown by the size of the live heap, so a process with a
// small live heap collects very often. Pace increases the heap headroom while collection takes a
// large share of the process's CPU time, and reduces it otherwise. Memory accumulated under load is
// returned to the operating system once the process is idle.
package collector

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/holdfastdb/holdfast/services/base/clock"
)

// Minimum heap growth between two collections: in bytes, as a percentage of the live heap, and as a
// percentage of the memory that a collection scans. Objects without pointers, such as the key index,
// are not scanned, so they add little to the cost of a collection.
const (
	headroomMin       = 8 << 20
	livePercentMin    = 10
	scannedPercentMin = 33
)

// Pace adjusts the heap headroom for the lifetime of the process. The headroom is at least 8 MiB, a
// tenth of the live heap and a third of the scanned memory. It is at most the larger of headroomMax
// bytes and the live heap. Call it once.
//
// Unless GOMEMLIMIT is set, Pace derives the runtime's memory limit from that of the process's cgroup. It lowers
// headroomMax to an eighth of the limit. If GOGC is set, it leaves the headroom alone.
func Pace(headroomMax uint64) {
	limit, _ := CgroupLimit() // package process logs the error, once it has a logger
	followCgroup(limit)
	if os.Getenv("GOGC") != "" {
		return
	}
	headroomMax = min(headroomMax, uint64(debug.SetMemoryLimit(-1)/limitShare))
	p := &pacer{headroomMax: max(headroomMax, headroomMin), headroom: headroomMin, percent: percentDefault}
	p.last = p.sample()
	p.next()
	go settle(&idleTracker{})
}

// percentDefault is Go's default GOGC.
const percentDefault = 100

// pacer samples the live heap and the cost of garbage collection after each collection.
type pacer struct {
	budget
	percent int
	last    sample // sample at the last evaluation
}

// sample is a sample of the runtime's metrics.
type sample struct {
	at          time.Time
	live        uint64  // bytes that survived the last collection
	scanned     uint64  // bytes that a collection scans for pointers
	gcS, otherS float64 // cumulative CPU seconds of garbage collection and of user code
}

// sentinel is an unreferenced object whose cleanup signals that a collection has run.
type sentinel struct{ _ *sentinel }

func (p *pacer) next() {
	runtime.AddCleanup(&sentinel{}, func(p *pacer) {
		now := p.sample()
		if p.after(now.at.Sub(p.last.at), now.live, now.scanned, now.gcS-p.last.gcS, now.otherS-p.last.otherS) {
			p.last = now
		}
		p.adjust(now.live)
		p.next()
	}, p)
}

func (p *pacer) sample() sample {
	const live, gc, other = "/gc/heap/live:bytes", "/cpu/classes/gc/total:cpu-seconds", "/cpu/classes/user:cpu-seconds"
	samples := []metrics.Sample{{Name: live}, {Name: gc}, {Name: other}, {Name: "/gc/scan/total:bytes"}}
	metrics.Read(samples)
	return sample{
		at: time.Now(), live: samples[0].Value.Uint64(), scanned: samples[3].Value.Uint64(),
		gcS: samples[1].Value.Float64(), otherS: samples[2].Value.Float64(),
	}
}

// adjust updates GOGC only if it is off by more than an eighth, because each update briefly stops
// the world.
func (p *pacer) adjust(live uint64) {
	wanted := percent(p.headroom, live)
	if off := wanted - p.percent; off > p.percent/8 || -off > p.percent/8 {
		p.percent = wanted
		debug.SetGCPercent(wanted)
	}
}

// Garbage collection may use 1/shareOfTime of the process's CPU time. Above that target, the headroom grows
// by a quarter. It shrinks by a fifth if collection would then still meet the target, or if an interval lasted
// at least the constant long and collection took under half that share of its wall time. The headroom changes by one
// step per cpuSecondsPerStep of CPU time, so that a short burst does not leave a heap sized for sustained load.
const (
	shareOfTime       = 6
	cpuSecondsPerStep = 0.1
	long              = 5 * time.Second
)

// budget is the current and the maximum heap headroom, in bytes.
type budget struct{ headroom, headroomMax uint64 }

// after updates the headroom from the CPU seconds that garbage collection (gcS) and user code
// (otherS) took during passed, and from the live and scanned bytes. It reports whether the interval
// was long enough to evaluate.
func (b *budget) after(passed time.Duration, live, scanned uint64, gcS, otherS float64) bool {
	allowed := (gcS + otherS) / shareOfTime
	switch {
	case passed < long && gcS+otherS < cpuSecondsPerStep:
		return false
	case passed >= long && gcS < passed.Seconds()/(2*shareOfTime), gcS < allowed/5*4:
		b.headroom = b.headroom / 5 * 4
	case gcS > allowed:
		b.headroom = b.headroom / 4 * 5
	}
	least := max(headroomMin, live*livePercentMin/100, min(scanned, live)*scannedPercentMin/100)
	b.headroom = max(min(b.headroom, max(b.headroomMax, live)), least)
	return true
}

const (
	// A process is idle once it has allocated at most quietBytes in each of quietChecks consecutive
	// intervals of checkInterval.
	checkInterval = time.Second
	quietBytes    = 1 << 20
	quietChecks   = 2
	// Memory is released only if idleBytes, or 1/idleShare of the live heap if that is more, were
	// allocated since the last release. Scanning a large heap is expensive.
	idleBytes = 1 << 20
	idleShare = 8
	// trickleBytes replaces idleBytes if the process has been idle since the last release. Light load would
	// otherwise cause a collection every few seconds.
	trickleBytes = 4 << 20
)

// idleTracker detects an idle process from periodic samples of its total allocation.
type idleTracker struct {
	last, given uint64 // total bytes allocated at the last sample and at the last release
	quiet       int
	trickle     bool // no interval has been busy since the last release
}

// come records a sample and reports whether to release memory now. live is the size of the live
// heap.
func (r *idleTracker) come(allocated, live uint64) bool {
	if allocated-r.last > quietBytes {
		r.quiet, r.trickle = 0, false
	} else {
		r.quiet++
	}
	r.last = allocated
	least := uint64(idleBytes)
	if r.trickle {
		least = trickleBytes
	}
	if r.quiet < quietChecks || allocated-r.given < max(least, live/idleShare) {
		return false
	}
	r.given, r.trickle = allocated, true
	return true
}

func settle(r *idleTracker) {
	samples := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}}
	for range (clock.Boottime{}).NewTicker(checkInterval).C() {
		metrics.Read(samples)
		if r.come(samples[0].Value.Uint64(), samples[1].Value.Uint64()) {
			debug.FreeOSMemory()
		}
	}
}

// heapMinPerPercent is the runtime's minimum heap goal, in bytes per percent of GOGC.
const heapMinPerPercent = 4 << 20 / 100

// percent returns the GOGC value that lets the heap grow by headroom bytes. The runtime's heap goal is
// the larger of proportional growth and a minimum heap that also scales with GOGC, so percent
// considers both.
func percent(headroom, live uint64) int {
	return int(min(100*headroom/max(live, 1), (live+headroom)/heapMinPerPercent))
}
