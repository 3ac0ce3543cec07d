// Package pairwise draws a few configurations in which every two choices occur together.
package pairwise

import (
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
)

// Dimension is something to choose, and its alternatives.
type Dimension struct {
	Name   string
	Values []string
}

// Row has one value for each dimension, by name.
type Row map[string]string

// pair is the choices of two dimensions.
type pair struct{ firstName, first, secondName, second string }

func pairs(dimensions []Dimension, row Row) iter.Seq[pair] {
	return func(yield func(pair) bool) {
		for i, a := range dimensions {
			for _, b := range dimensions[i+1:] {
				if !yield(pair{a.Name, row[a.Name], b.Name, row[b.Name]}) {
					return
				}
			}
		}
	}
}

// missing returns the pairs that no row has.
func missing(dimensions []Dimension, rows []Row) map[pair]bool {
	set := map[pair]bool{}
	for i, a := range dimensions {
		for _, b := range dimensions[i+1:] {
			for _, first := range a.Values {
				for _, second := range b.Values {
					set[pair{a.Name, first, b.Name, second}] = true
				}
			}
		}
	}
	for _, row := range rows {
		for p := range pairs(dimensions, row) {
			delete(set, p)
		}
	}
	return set
}

// Missed returns the pairs that no row has, sorted and written as "a=1,b=2", and the number of all pairs.
func Missed(dimensions []Dimension, rows []Row) (missed []string, total int) {
	for p := range missing(dimensions, rows) {
		missed = append(missed, p.firstName+"="+p.first+","+p.secondName+"="+p.second)
	}
	slices.Sort(missed)
	return missed, len(missing(dimensions, nil))
}

// Cover returns count random rows, each with as many new pairs as it can find. They have all pairs, unless count is
// too small for that.
func Cover(rng *rand.Rand, dimensions []Dimension, count int) (rows []Row) {
	const attempts = 20
	for range attempts {
		rows = nil
		for range count {
			rows = append(rows, next(rng, dimensions, missing(dimensions, rows)))
		}
		if len(missing(dimensions, rows)) == 0 {
			break
		}
	}
	return rows
}

// next draws a row, and changes single values for as long as that adds wanted pairs.
func next(rng *rand.Rand, dimensions []Dimension, wanted map[pair]bool) Row {
	gain := func(row Row) (count int) {
		for p := range pairs(dimensions, row) {
			if wanted[p] {
				count++
			}
		}
		return count
	}
	row := Row{}
	for _, d := range dimensions {
		row[d.Name] = d.Values[rng.IntN(len(d.Values))]
	}
	for best, before := gain(row), -1; best > before; {
		before = best
		for _, i := range rng.Perm(len(dimensions)) {
			for _, value := range dimensions[i].Values {
				changed := maps.Clone(row)
				changed[dimensions[i].Name] = value
				if count := gain(changed); count > best {
					row, best = changed, count
				}
			}
		}
	}
	return row
}
