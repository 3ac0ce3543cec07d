package bootstrap

import (
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/lease"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
)

// stored is what the database says about its cluster.
type stored struct {
	members           []member.Member
	index, generation uint64
}

// readStored leaves read errors to datadir.Open.
func (d discovery) readStored() (s stored) {
	path := d.Dir.DatabasePath()
	err := store.ReadRows(path, member.Bucket, func(key, value []byte) error {
		m, err := member.ParseRow(key, value)
		s.members = append(s.members, m)
		return err
	})
	if err != nil {
		return s
	}
	meta, _ := store.ReadMeta(path)
	s.index = meta.Index
	_ = store.ReadRows(path, lease.ClusterBucket, func(key, value []byte) error {
		if string(key) == lease.ViewKey {
			view, _ := lease.ParseView(value)
			s.generation = view.GetLineage()
		}
		return nil
	})
	return s
}
