package robustness

import (
	"flag"
	"fmt"
	"iter"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/need"
	"github.com/holdfastdb/holdfast/tests/relay"
)

// shortPass returns the generated scenarios that run without -duration and -only.
func shortPass(kind string) string {
	if kind == "split" {
		return "killed:leader+killed:hub,killed:follower+killed:lease,killed:proxy+killed:nats,partitioned:hub:all," +
			"partitioned:all:nats,old-address:proxy:leader,restore:same-token:auth-off:proxies"
	}
	list := "dropped:all:follower,partitioned:leader:follower,enable-auth:healthy"
	if kind != "etcd" {
		list += ",raise-replicas:1-to-3,partitioned:follower:all"
	}
	return list
}

// TestAvailability plays generated faults and operator actions on several clusters at once. A monitor
// checks what clients can still do meanwhile, and the recorded history is checked at the end.
func TestAvailability(t *testing.T) {
	t.Parallel()
	need.That(t, relay.Identifies(), "links can be cut only on Linux")
	first := seed(t)
	var clusters sync.WaitGroup // they mostly wait, so -parallel does not limit them
	defer clusters.Wait()
	for kind := range strings.SplitSeq(*systemFlag, ",") {
		for i := range *clustersFlag {
			own := first + uint64(i)
			scenarios := schedule(t, kind, i, rand.New(rand.NewPCG(own, 1)))
			clusters.Go(func() {
				t.Run(fmt.Sprintf("%s/seed=%d", kind, own), func(t *testing.T) {
					defer logReplay(t, kind, own)
					x := startTrial(t, kind, own)
					for s := range scenarios {
						x.play(t, s)
					}
					x.checkHistory(t)
				})
			})
		}
	}
}

// logReplay logs the flags that repeat a failed cluster. They include -duration and -only, which select
// its scenarios as much as the seed does.
func logReplay(t *testing.T, kind string, seed uint64) {
	t.Helper()
	if !t.Failed() {
		return
	}
	flags := fmt.Sprintf("-run TestAvailability -system=%s -seed=%d", kind, seed)
	flag.Visit(func(f *flag.Flag) {
		if f.Name == "duration" || f.Name == "only" || f.Name == "release" {
			flags += fmt.Sprintf(" -%s='%s'", f.Name, f.Value)
		}
	})
	t.Log("run again with", flags)
}

// scenario is a fault or an operator's action. It contains no expectations: those are the monitor's.
type scenario struct {
	name string
	play func(t *testing.T, x *trial)
}

// schedule returns the scenarios of one cluster: random ones for -duration, or else its share of the
// selected ones.
func schedule(t *testing.T, kind string, cluster int, rng *rand.Rand) iter.Seq[scenario] {
	t.Helper()
	c := catalog{linkFaults(kind != "split"), processFaults(kind != "split"), operatorActions(kind)}
	patterns, timed := *onlyFlag, false
	flag.Visit(func(f *flag.Flag) { timed = timed || f.Name == "duration" })
	if patterns == "" {
		patterns = shortPass(kind)
	}
	var selected []scenario
	for pattern := range strings.SplitSeq(patterns, ",") {
		found := c.matching(pattern)
		require.NotEmpty(t, found, "no scenario of %s matches %q; README.md lists them", kind, pattern)
		selected = append(selected, found...)
	}
	return func(yield func(scenario) bool) {
		for i, begun := cluster, time.Now(); ; i += *clustersFlag {
			var next scenario
			switch {
			case timed && i > cluster && time.Since(begun) > *durationFlag, !timed && i >= len(selected):
				return
			case !timed:
				next = selected[i]
			case *onlyFlag != "":
				next = pick(rng, selected)
			default:
				next = c.random(rng)
			}
			if !yield(next) {
				return
			}
		}
	}
}

// catalog is everything that can happen to one kind of system.
type catalog struct {
	links, processes []condition
	// actions has the variants of each action.
	actions [][]scenario
}

func (c catalog) random(rng *rand.Rand) scenario {
	switch n := rng.IntN(100); {
	case n < 40:
		return overlap(pick(rng, c.links))
	case n < 65:
		return overlap(pick(rng, c.links), pick(rng, c.links))
	case n < 75:
		return overlap(pick(rng, c.processes), pick(rng, c.links))
	case n < 80:
		return overlap(pick(rng, c.processes))
	default:
		return pick(rng, pick(rng, c.actions))
	}
}

// matching returns the scenarios whose names match a shell pattern. Two patterns joined by + select pairs.
func (c catalog) matching(pattern string) (list []scenario) {
	matches := func(pattern, name string) bool {
		ok, _ := path.Match(pattern, name) // a malformed pattern matches nothing
		return ok
	}
	conditions := func(pattern string) []condition {
		return slices.DeleteFunc(slices.Concat(c.links, c.processes), func(f condition) bool { return !matches(pattern, f.name()) })
	}
	first, second, paired := strings.Cut(pattern, "+")
	for _, a := range conditions(first) {
		if !paired {
			list = append(list, overlap(a))
		}
		for _, b := range conditions(second) {
			list = append(list, overlap(a, b))
		}
	}
	return append(list, slices.DeleteFunc(slices.Concat(c.actions...), func(s scenario) bool { return !matches(pattern, s.name) })...)
}

// overlap returns the scenario in which the conditions hold at the same time.
func overlap(conditions ...condition) scenario {
	var names []string
	for _, c := range conditions {
		names = append(names, c.name())
	}
	return scenario{strings.Join(names, "+"), func(t *testing.T, x *trial) {
		for _, c := range conditions {
			c.begin(t, x.outage, x.rng)
		}
		x.hold()
	}}
}
