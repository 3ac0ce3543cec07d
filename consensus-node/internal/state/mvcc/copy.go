package mvcc

import "github.com/holdfastdb/holdfast/services/base/nocopy"

// Copy adds the changes of one main revision imported from another cluster, with its revisions and versions
// unchanged. writes must not be empty, and must be in order, above the State's revision and accepted by
// CheckStored. If that leaves out main or sub revisions, the caller must call SkipTo with the new revision
// before it takes a View. A tombstone's key need not exist, because the source may have compacted its put.
func (s *State) Copy(writes []Write) Effects {
	w := s.write(Env{})
	w.main = writes[0].Rev.Main
	for _, write := range writes {
		s.tree.update(nocopy.String(write.KeyValue().Key), func(h history) history { return w.add(write, &h, nil) })
	}
	return w.finish()
}

// SkipTo advances the State to rev and compacts it there, since only compacted history may have gaps.
// rev must not be below the State's revision.
func (s *State) SkipTo(rev int64) {
	s.rev, s.compact, s.view = rev, rev, nil
	s.sweep.compacted(rev)
}
