package changefeed

import (
	"context"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// checkDatabase returns an error if a History call needs stored changes that may be damaged. A backup that catches
// up would keep them for good. It watches all keys, which is rare enough to verify a small database first.
func (s *Source) checkDatabase(ctx context.Context, request *consensusv1.HistoryRequest) error {
	if inMemory, _ := s.ring.Span(); request.GetAfterRevision() >= inMemory {
		return nil
	}
	database := s.backend.Store
	switch {
	case database.Damage() != nil:
		return database.Damage()
	case s.backend.Verified() != nil:
		return s.backend.Verified()
	case database.Verified().IsZero():
		return status.Error(codes.Unavailable, "holdfast: this member has not checked its database yet; retry or ask another member")
	case len(request.GetRanges()) == 0 || slices.ContainsFunc(request.GetRanges(), isAllKeys):
		return database.VerifyIfSmall(ctx)
	}
	return nil
}

func isAllKeys(r *consensusv1.KeyRange) bool {
	return string(r.GetKey()) <= "\x00" && string(r.GetRangeEnd()) == "\x00"
}
