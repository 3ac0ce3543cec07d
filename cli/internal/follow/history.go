package follow

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	changelogv1 "github.com/holdfastdb/holdfast/proto/holdfast/changelog/v1"
)

// identify reads the changelog's description of the source. It returns an empty one if there is no changelog.
func (s *Source) identify(ctx context.Context) (*changelogv1.ChangesResponse, error) {
	request := &changelogv1.ChangesRequest{Revision: math.MaxInt64} // no change is later
	response, err := connect.Call(ctx, s.Logger, "read the changelog", changelogv1.NewChangelogClient(s.Client).Changes, request)
	if status.Code(err) == codes.Unimplemented {
		return &changelogv1.ChangesResponse{}, nil
	}
	return response, err
}

// Generation returns the source's generation, or nil for etcd and for releases of Holdfast that
// do not report one.
func (s *Source) Generation(ctx context.Context) (*uint64, error) {
	response, err := s.identify(ctx)
	if err != nil {
		return nil, err
	}
	return response.Lineage, nil
}

// Continues reports whether the source certainly still has the history that was copied at a time: it has the same
// generation, and the member has run since, so its data directory was not put back from a copy. It returns
// ErrDiverged for another generation.
func (s *Source) Continues(ctx context.Context, generation *uint64, copied time.Time) (bool, error) {
	response, err := s.identify(ctx)
	if err != nil {
		return false, err
	}
	same, err := SameGeneration(generation, response.Lineage)
	return same && response.GetStartedUnixNs() != 0 && response.GetStartedUnixNs() < copied.UnixNano(), err
}

// SameGeneration reports whether two generations are known and equal. It returns ErrDiverged if they are
// known and differ.
func SameGeneration(copied, source *uint64) (bool, error) {
	switch {
	case copied == nil || source == nil:
		return false, nil
	case *copied != *source:
		return false, fmt.Errorf("%w: the cluster was restored or recreated (generation %d, was %d)", ErrDiverged, *source, *copied)
	}
	return true, nil
}

// Contradicts reports whether two auth states cannot belong to one history: they have the same version, and
// other users or roles.
func (a *Auth) Contradicts(b *Auth) bool {
	return a != nil && b != nil && a.version() == b.version() && (!sameRows(a.Users, b.Users) || !sameRows(a.Roles, b.Roles))
}

// Precedes reports whether a has seen fewer auth changes than b.
func (a *Auth) Precedes(b *Auth) bool { return a.version() < b.version() }

func sameRows(a, b []Row) bool {
	return slices.EqualFunc(a, b, func(x, y Row) bool { return bytes.Equal(x.Key, y.Key) && bytes.Equal(x.Value, y.Value) })
}

// CheckAuth reports whether the source's users and roles have changed since they were copied. It returns ErrDiverged
// if they cannot follow from the copied ones. etcd 3.4 has no auth revision, so there every difference counts as a
// change, and a new password goes unnoticed.
func (s *Source) CheckAuth(ctx context.Context, copied *Auth) (changed bool, _ error) {
	same, err := s.sameAuth(ctx, copied)
	if err != nil {
		return false, err
	}
	now, err := connect.Call(ctx, s.Logger, "read the auth status", pb.NewAuthClient(s.Client).AuthStatus, &pb.AuthStatusRequest{})
	revision := max(now.GetAuthRevision(), 1)
	switch {
	case status.Code(err) == codes.Unimplemented:
		return !same, nil
	case err != nil:
		return false, err
	case revision > copied.Revision():
		return true, nil
	case revision == copied.Revision() && same:
		return now.GetEnabled() != copied.Enabled(), nil
	}
	return false, fmt.Errorf("%w: at auth revision %d it has other users or roles than the copy at %d", ErrDiverged, revision, copied.Revision())
}
