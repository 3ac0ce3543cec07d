package match

import (
	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
	"github.com/holdfastdb/holdfast/services/base/nocopy"
)

// Range is a key range in etcd's encoding: the single key Key if End is empty, all keys from Key on
// if End is "\x00", and [Key, End) otherwise.
type Range struct{ Key, End string }

// Single reports whether r is a single key.
func (r Range) Single() bool { return r.End == "" }

// endless reports whether r has no upper bound.
func (r Range) endless() bool { return r.End == "\x00" }

// Spec describes what a registration watches. Registrations with equal Specs share a Group.
type Spec struct {
	Range
	// NoPut and NoDelete filter out puts and deletions.
	NoPut, NoDelete bool
	// PreviousKV requests the key-value before each change.
	PreviousKV bool
}

// SpecOf returns the Spec of r. The result aliases r's key bytes, which must not be modified
// afterwards.
func SpecOf(r *watchv1.Registration) Spec {
	return Spec{
		Key: nocopy.String(r.GetKey()), End: nocopy.String(r.GetRangeEnd()),
		NoPut: r.GetNoPut(), NoDelete: r.GetNoDelete(), PreviousKV: r.GetPreviousKv(),
	}
}
