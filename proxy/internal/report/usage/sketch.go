package usage

import "slices"

// amounts holds the three measures of load: calls, bytes and seconds.
type amounts [3]float64

const (
	calls = iota
	bytes
	seconds
)

func (a *amounts) add(b amounts, factor float64) {
	for i := range a {
		a[i] += b[i] * factor
	}
}

const (
	// hitters is the k of the sketch: the amount of a key is too low by at most 1/k of the total.
	hitters = 128
	// sketchMax is the size at which the sketch is pruned, to at most hitters entries per measure.
	sketchMax = 2 * len(amounts{}) * hitters
)

// sketch is a Misra-Gries summary of three measures at once.
type sketch[K comparable] map[K]*entry

type entry struct {
	// seen is the amount since the key entered the sketch.
	seen amounts
	// credit is seen minus what pruning has subtracted. It decides which keys stay.
	credit amounts
}

func (s sketch[K]) add(key K, a amounts) {
	e := s[key]
	if e == nil {
		if len(s) == sketchMax {
			s.prune()
		}
		e = &entry{}
		s[key] = e
	}
	e.seen.add(a, 1)
	e.credit.add(a, 1)
}

// prune lowers all credits until at most hitters keys have any left per measure, and removes the keys without
// credit. Keys that were heavy long ago thus make way for new ones.
func (s sketch[K]) prune() {
	var cut amounts
	credits := make([]float64, 0, len(s))
	for measure := range cut {
		credits = credits[:0]
		for _, e := range s {
			credits = append(credits, e.credit[measure])
		}
		slices.Sort(credits)
		cut[measure] = credits[len(credits)-1-hitters]
	}
	for key, e := range s {
		for measure := range cut {
			e.credit[measure] = max(0, e.credit[measure]-cut[measure])
		}
		if e.credit == (amounts{}) {
			delete(s, key)
		}
	}
}
