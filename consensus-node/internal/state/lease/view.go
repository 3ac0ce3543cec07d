package lease

import (
	"math"
	"sort"

	"github.com/tidwall/btree"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/cluster/rendezvous"
)

// View is a snapshot of the lease table as of one sequence number and one state of the key space.
// It is immutable and safe for concurrent use.
type View struct{ state }

// state is the part that a View and the Table have in common.
type state struct {
	leases   *btree.Map[uint64, Lease]
	keys     *btree.BTreeG[attachment]
	sequence uint64
	cluster  *feedv1.View   // immutable; replaced as a whole
	owners   rendezvous.Set // indexed like cluster.Instances
}

// Sequence returns the sequence number of the last change.
func (s *state) Sequence() uint64 { return s.sequence }

// Cluster returns the lease-service membership. It is shared and must not be modified.
func (s *state) Cluster() *feedv1.View { return s.cluster }

// Len returns the number of leases.
func (s *state) Len() int { return s.leases.Len() }

// Get returns the lease with the given ID and whether it exists.
func (s *state) Get(id int64) (Lease, bool) {
	return s.leases.Get(uint64(id))
}

// Exists reports whether a lease with the given ID exists.
func (s *state) Exists(id int64) bool {
	_, ok := s.Get(id)
	return ok
}

// Page returns up to limit leases that follow the ID after, and reports whether more remain. Pass 0
// for the first page. IDs are ordered as unsigned integers: positive IDs ascending, then negative
// IDs ascending.
func (s *state) Page(after int64, limit int) (leases []Lease, more bool) {
	if uint64(after) == ^uint64(0) { // the last possible ID; after+1 would wrap to 0
		return nil, false
	}
	s.leases.Ascend(uint64(after)+1, func(_ uint64, l Lease) bool {
		if len(leases) >= limit {
			more = true
			return false
		}
		leases = append(leases, l)
		return true
	})
	return leases, more
}

// Keys returns the sorted keys that are attached to a lease. The caller owns the result.
func (s *state) Keys(id int64) [][]byte {
	var keys [][]byte
	for _, key := range s.KeyStrings(id) {
		keys = append(keys, []byte(key))
	}
	return keys
}

// KeyStrings is Keys without a copy of each key.
func (s *state) KeyStrings(id int64) []string {
	keys := make([]string, 0, s.KeysUpTo(id, math.MaxInt))
	s.keys.Ascend(attachment{lease: uint64(id)}, func(a attachment) bool {
		if a.lease != uint64(id) {
			return false
		}
		keys = append(keys, a.key)
		return true
	})
	return keys
}

// NextKey returns the first key of a lease that is at or above from.
func (s *state) NextKey(id int64, from string) (key string, ok bool) {
	s.keys.Ascend(attachment{uint64(id), from}, func(a attachment) bool {
		key, ok = a.key, a.lease == uint64(id)
		return false
	})
	return key, ok
}

// KeysUpTo returns the number of keys attached to a lease, counting no further than most.
func (s *state) KeysUpTo(id int64, most int) (n int) {
	s.keys.Ascend(attachment{lease: uint64(id)}, func(a attachment) bool {
		if a.lease != uint64(id) || n == most {
			return false
		}
		n++
		return true
	})
	return n
}

// KeySizes returns the number of a lease's keys, and their total length as estimated from a sample.
func (s *state) KeySizes(id int64) (keys, bytes int64) {
	at := func(i int) attachment {
		a, _ := s.keys.GetAt(i)
		return a
	}
	first := sort.Search(s.keys.Len(), func(i int) bool { return at(i).lease >= uint64(id) })
	n := sort.Search(s.keys.Len()-first, func(i int) bool { return at(first+i).lease != uint64(id) })
	const samplesMax = 16
	samples := min(n, samplesMax)
	for i := range samples {
		middle := (2*i + 1) * n / (2 * samples)
		bytes += int64(len(at(first + middle).key))
	}
	return int64(n), bytes * int64(n) / int64(max(samples, 1))
}

// Owner returns the lease-service instance that owns a lease ID under the current membership, whether or not
// the lease exists, or nil if there are no instances. The result is shared and must not be modified.
func (s *state) Owner(id int64) *feedv1.Instance {
	if i := s.owners.Owner(id); i >= 0 {
		return s.cluster.Instances[i]
	}
	return nil
}

// Claim identifies the lease-service instance that made a decision about leases, and the membership epoch
// under which it considered itself their owner.
type Claim struct {
	Name        string
	Incarnation uint64
	Epoch       uint64
}

// Owns reports whether the lease-service instance in c owns a lease ID in the current membership epoch. A
// matching owner is not enough; the epoch must be current too. In an intervening epoch, another owner may
// have acknowledged a keepalive that the claimant does not know about.
func (s *state) Owns(c Claim, id int64) bool {
	owner := s.Owner(id)
	return owner != nil && c.Epoch == s.cluster.Epoch &&
		owner.Name == c.Name && owner.Incarnation == c.Incarnation
}
