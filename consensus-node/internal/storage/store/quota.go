package store

import (
	"fmt"

	"go.etcd.io/bbolt"
)

// growthShare is the share by which a copy may exceed a source that is above the quota already. It allows for pages
// that are filled differently.
const growthShare = 16

// restartBytes is added to a recommended quota, for the rows that a member writes when it starts.
const restartBytes = 64 << 10

// QuotaNeeded returns the quota with which a member can start from the database and accept writes.
func (s *Store) QuotaNeeded() int64 { return s.quotaMin(s.SizeInUse()) + restartBytes }

// quotaMin returns the lowest quota for a database file of which inUse bytes are not free: enough for the uncommitted
// changes, and for a write of one more page.
func (s *Store) quotaMin(inUse int64) int64 {
	return quotaMin(s.currentFile().db, inUse+s.PendingStored())
}

// quotaMin is Store.quotaMin without uncommitted changes.
func quotaMin(db *bbolt.DB, inUse int64) int64 { return inUse + int64(db.Info().PageSize) }

// checkCopy returns ErrExpands if a copy with inUse bytes would take the database over its quota, or much further over
// it. A copy that is no larger than the database is always accepted, because it may be needed to free disk space.
func (s *Store) checkCopy(inUse int64) error {
	quota, allowed := s.opts.ExpandedBytesMax, s.SizeInUse()
	if allowed >= quota {
		allowed += allowed / growthShare
	}
	needed := s.quotaMin(inUse)
	if quota <= 0 || needed <= quota || inUse <= allowed {
		return nil
	}
	remedy := "delete keys and compact"
	if !s.opts.Compress && s.Saved() > 0 {
		remedy = "set --compress-values"
	} else if s.Saved() > 0 {
		remedy += ", or revoke the permissions that keep similar values apart, such as write-only ones"
	}
	return fmt.Errorf("%w: it needs %d bytes and the quota is %d; raise --quota-backend-bytes, or %s",
		ErrExpands, needed+restartBytes, quota, remedy)
}
