package bootstrap

import (
	"github.com/holdfastdb/holdfast/consensus-node/internal/peers"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// stored is what the database says about its cluster.
type stored struct {
	members []member.Member
	// self is the directory's member. It is zero if that is removed, or has not applied the entry that adds it.
	self              member.Member
	index, generation uint64
}

// otherURLs returns the peer URLs of the other members.
func (s stored) otherURLs() []string { return peers.PeerURLs(s.members, s.self.ID) }

// readStored leaves read errors to datadir.Open.
func (d discovery) readStored() (s stored) {
	var err error
	s.members, err = member.Read(d.storedRows)
	s.self = peers.FindByID(s.members, d.Dir.MemberID())
	if err != nil {
		return s
	}
	meta, _ := store.ReadMeta(d.Dir.DatabasePath())
	s.index = meta.Index
	s.generation, _, _ = schema.Generation(d.storedRows)
	return s
}

// storedRows calls fn for each row of a bucket in the database, which must not be open.
func (d discovery) storedRows(bucket string, fn func(key, value []byte) error) error {
	return store.ReadRows(d.Dir.DatabasePath(), bucket, fn)
}
