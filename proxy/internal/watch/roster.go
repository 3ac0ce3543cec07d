package watch

import "slices"

// roster is a list of watches with cheap removal. Cancelled watches stay in the list until they
// make up half of it.
type roster struct {
	all  []*Watch
	gone int // number of cancelled watches in all
}

// size returns the number of watches that are not cancelled.
func (r *roster) size() int { return len(r.all) - r.gone }

// insert adds w at index at, replacing a cancelled watch with the same ID if there is one.
func (r *roster) insert(at int, w *Watch) {
	if at < len(r.all) && r.all[at].id == w.id {
		r.all[at] = w
		r.gone--
		return
	}
	r.all = slices.Insert(r.all, at, w)
}

// left records that one of the watches was cancelled.
func (r *roster) left() {
	if r.gone++; 2*r.gone >= len(r.all) {
		r.purge()
	}
}

// next removes and returns the first watch that is not cancelled. There must be one.
func (r *roster) next() *Watch {
	for {
		w := r.all[0]
		r.all[0] = nil
		if r.all = r.all[1:]; len(r.all) == 0 {
			r.all = nil
		}
		if w.state != canceled {
			return w
		}
		r.gone--
	}
}

func (r *roster) purge() {
	r.all = slices.DeleteFunc(r.all, func(w *Watch) bool { return w.state == canceled })
	r.gone = 0
}
