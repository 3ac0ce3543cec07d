// Package pairwise draws a few configurations in which every two choices occur together.
package pairwise

import (
	"iter"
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

// Cover returns count random rows, in which the values of a dimension are equally frequent. They have all pairs, unless
// count is too small for that. The dimensions are drawn in order, so a further one at the end changes no other choice.
func Cover(rng *rand.Rand, dimensions []Dimension, count int) []Row {
	const attempts = 1000
	rows := make([]Row, count)
	for i := range rows {
		rows[i] = Row{}
	}
	for drawn, d := range dimensions {
		for range attempts {
			for i, n := range rng.Perm(count) {
				rows[i][d.Name] = d.Values[n%len(d.Values)]
			}
			if len(missing(dimensions[:drawn+1], rows)) == 0 {
				break
			}
		}
	}
	return rows
}
