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
}

// catalog is everything that can happen to one kind of system.
type catalog struct {
	links, processes []condition
	// actions and disasters have the variants of each.
	actions, disasters [][]scenario
}

func newCatalog(kind string) catalog {
	return catalog{linkFaults(kind != "split"), processFaults(kind != "split"), operatorActions(kind), disasters()}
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
	return catalog{conditions(c.links), conditions(c.processes), actions(c.actions), actions(c.disasters)}
}

// random returns count scenarios, and then a disaster if one is possible.
func (c catalog) random(rng *rand.Rand, count int) (list []scenario) {
	for range count {
		n := rng.IntN(100)
		if len(c.links) == 0 { // a single process
			n = 55 + n%45
		}
		switch {
		case n < 25:
			list = append(list, overlap(pick(rng, c.links)))
		case n < 45:
			list = append(list, overlap(pick(rng, c.links), pick(rng, c.links)))
		case n < 55:
			list = append(list, overlap(pick(rng, c.processes), pick(rng, c.links)))
		case n < 70:
			list = append(list, overlap(pick(rng, c.processes)))
		default:
			list = append(list, pick(rng, pick(rng, c.actions)))
		}
	}
	if len(c.disasters) > 0 {
		list = append(list, pick(rng, pick(rng, c.disasters)))
	}
	return list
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
	return append(list, slices.DeleteFunc(slices.Concat(slices.Concat(c.actions, c.disasters)...), func(s scenario) bool { return !matches(pattern, s.name) })...)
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
