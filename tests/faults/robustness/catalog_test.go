package robustness

import (
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"testing"
)

// scenario is a fault or an operator's action. It contains no expectations: those are the monitor's.
type scenario struct {
	name string
	play func(t *testing.T, x *trial)
	// conditions are what a fault consists of. An action has none.
	conditions []condition
	disaster   bool
}

func (s scenario) isFault() bool { return len(s.conditions) > 0 }

// catalog is everything that can happen to one kind of system.
type catalog struct {
	links, processes []condition
	// early is set if followers can commit early.
	early bool
	// actions and disasters have the variants of each.
	actions, disasters [][]scenario
}

func newCatalog(kind string) catalog {
	return catalog{
		links: linkFaults(kind != "split"), processes: processFaults(kind != "split"),
		actions: operatorActions(kind), disasters: disasters(),
	}
}

// within returns what is possible in a configuration.
func (c catalog) within(kind string, choices config) catalog {
	conditions := func(list []condition) []condition {
		return slices.DeleteFunc(slices.Clone(list), func(f condition) bool { return !choices.allows(kind, f.name()) })
	}
	actions := func(groups [][]scenario) (possible [][]scenario) {
		for _, group := range groups {
			if group = slices.DeleteFunc(slices.Clone(group), func(s scenario) bool { return !choices.allows(kind, s.name) }); len(group) > 0 {
				possible = append(possible, group)
			}
		}
		return possible
	}
	return catalog{
		links: conditions(c.links), processes: conditions(c.processes), early: choices.commitsEarly(),
		actions: actions(c.actions), disasters: actions(c.disasters),
	}
}

// dealt counts how often each action or variant has been drawn.
type dealt map[string]int

// deal returns one of the items that have been drawn least often, so that none repeats before all have had their turn.
func deal[T any](rng *rand.Rand, counts dealt, items []T, name func(T) string) T {
	items = slices.Clone(items)
	rng.Shuffle(len(items), func(i, j int) { items[i], items[j] = items[j], items[i] })
	item := slices.MinFunc(items, func(a, b T) int { return counts[name(a)] - counts[name(b)] })
	counts[name(item)]++
	return item
}

// random returns count scenarios, and then up to half as many different disasters.
func (c catalog) random(rng *rand.Rand, counts dealt, count int) (list []scenario) {
	variant := func(group []scenario) scenario {
		return deal(rng, counts, group, func(s scenario) string { return s.name })
	}
	// This leaves the leader behind a follower for longest, so a cluster that commits early always plays it.
	if c.early {
		list = append(list, c.matching("hung:follower+mute:follower:leader")...)
	}
	hung := c.conditions("hung:*")
	for len(list) < count {
		n := rng.IntN(100)
		if len(c.links) == 0 { // a single process
			n = 55 + n%45
		}
		switch {
		case n < 8 && len(hung) > 0:
			list = append(list, overlap(pick(rng, hung), pick(rng, c.links)))
		case n < 25:
			list = append(list, overlap(pick(rng, c.links)))
		case n < 45:
			list = append(list, overlap(pick(rng, c.links), pick(rng, c.links)))
		case n < 55:
			list = append(list, overlap(pick(rng, c.processes), pick(rng, c.links)))
		case n < 70:
			list = append(list, overlap(pick(rng, c.processes)))
		default:
			list = append(list, variant(deal(rng, counts, c.actions, func(group []scenario) string {
				return strings.Split(group[0].name, ":")[0] + ":*"
			})))
		}
	}
	for _, i := range rng.Perm(len(c.disasters))[:min(len(c.disasters), (count+1)/2)] {
		list = append(list, variant(c.disasters[i]))
	}
	return list
}

func matches(pattern, name string) bool {
	ok, _ := path.Match(pattern, name) // a malformed pattern matches nothing
	return ok
}

// conditions returns the faults whose names match a shell pattern.
func (c catalog) conditions(pattern string) []condition {
	differs := func(f condition) bool { return !matches(pattern, f.name()) }
	return slices.DeleteFunc(slices.Concat(c.links, c.processes), differs)
}

// matching returns the scenarios whose names match a shell pattern. Two patterns joined by + select pairs.
func (c catalog) matching(pattern string) (list []scenario) {
	first, second, paired := strings.Cut(pattern, "+")
	for _, a := range c.conditions(first) {
		if !paired {
			list = append(list, overlap(a))
		}
		for _, b := range c.conditions(second) {
			list = append(list, overlap(a, b))
		}
	}
	return append(list, slices.DeleteFunc(slices.Concat(slices.Concat(c.actions, c.disasters)...), func(s scenario) bool { return !matches(pattern, s.name) })...)
}

// overlap returns the scenario in which the conditions hold at the same time.
func overlap(conditions ...condition) scenario {
	var names []string
	for _, c := range conditions {
		names = append(names, c.name())
	}
	return scenario{name: strings.Join(names, "+"), conditions: conditions, play: func(t *testing.T, x *trial) {
		for _, c := range conditions {
			c.begin(t, x.outage, x.rng)
		}
		x.monitor.observe(max(faultTime, x.faultShare))
	}}
}
