package describe

import (
	"sync"

	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

// estimate caches the expected gain of compression, which takes a while to measure.
type estimate struct {
	mu    sync.Mutex
	bytes int64 // in use when share was measured
	share float64
}

// of returns the share, which it measures again if the bytes in use have changed by a tenth.
func (e *estimate) of(database *store.Store) float64 {
	const tenth = 10
	e.mu.Lock()
	defer e.mu.Unlock()
	if bytes := database.SizeInUse(); max(bytes-e.bytes, e.bytes-bytes) > e.bytes/tenth {
		if share, err := database.EstimateCompression(); err == nil { // the health check reports damage
			e.bytes, e.share = bytes, share
		}
	}
	return e.share
}

func (s *Service) compression() *statusv1.Compression {
	database := s.Backend.Store
	c := &statusv1.Compression{Wanted: s.Backend.Compress, Active: database.Compressing(), SavedBytes: database.Saved()}
	if !c.GetActive() && c.GetSavedBytes() > 0 { // the operator compares the result of a defragmentation with the quota
		c.SavedBytes = database.CopySize() - database.SizeInUse()
	}
	if s.QuotaBytes > 0 && database.SizeInUse() >= s.QuotaBytes/2 {
		c.EstimatedShare = s.estimate.of(database)
	}
	return c
}
