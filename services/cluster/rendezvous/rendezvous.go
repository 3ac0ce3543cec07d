// Package rendezvous assigns each lease to one of several instances by rendezvous hashing: every
// instance has a weight for the lease, and the highest weight wins.
//
// Consensus nodes use it to check that a revoke comes from the owner, lease-services to find their
// own leases, and proxies to route keepalives. They must all compute the same owner, even in a
// mixed-version cluster, so the weights are part of the protocol and must never change.
//
// The owner depends only on the lease ID and the set of names, not on their order. Leases are
// spread evenly. Removing an instance moves only the leases that it owned, and adding one moves
// leases only to the new instance.
//
// Names should be unique. Among duplicates, the first is returned.
package rendezvous

import "time"

// RemovalTimeout is how long after sending its last confirmed heartbeat an owner may accept keepalives.
// The leader waits at least that long before it reassigns the owner's leases, and a proxy before it
// revokes a lease whose owner it cannot reach. Safety needs all processes to agree on it, so it depends
// on no setting.
const RemovalTimeout = 2 * time.Second

// Set is a set of names with precomputed hashes, for looking up many leases. It is immutable and
// safe for concurrent use. The zero value is empty.
type Set struct {
	names []string
	seeds []uint64
}

// New returns the Set of names. The caller must not modify names afterwards.
func New(names []string) Set {
	seeds := make([]uint64, len(names))
	for i, name := range names {
		seeds[i] = seed(name)
	}
	return Set{names: names, seeds: seeds}
}

// Owner returns the index of the name that owns lease id, or -1 if the set is empty.
func (s Set) Owner(id int64) int {
	point := mix(uint64(id))
	owner, highest := -1, uint64(0)
	for i, seed := range s.seeds {
		weight := mix(seed ^ point)
		switch {
		case owner < 0 || weight > highest:
		case weight == highest && s.names[i] < s.names[owner]:
			// Break ties by name, so that the order of the names does not matter.
		default:
			continue
		}
		owner, highest = i, weight
	}
	return owner
}

// Owner returns the index in names of the owner of lease id, or -1 if names is empty. Use New to
// look up many leases with the same names.
func Owner(id int64, names []string) int { return New(names).Owner(id) }

// seed returns the 64-bit FNV-1a hash of name, mixed so that a difference in the last character
// affects all bits.
func seed(name string) uint64 {
	const offset, prime = 0xcbf29ce484222325, 0x100000001b3
	h := uint64(offset)
	for i := range len(name) {
		h = (h ^ uint64(name[i])) * prime
	}
	return mix(h)
}

// mix is the finalizer of the splitmix64 generator, preceded by its increment
// so that 0 does not map to itself.
func mix(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
