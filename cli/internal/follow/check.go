package follow

import (
	"context"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
)

// errMatched ends the watch of Check.
var errMatched = errors.New("the revision matches")

// Check compares the state's cluster ID, revision and digest with the source's history, and returns the
// source's current revision. It returns ErrDiverged if they differ, and ErrCompacted if the source no
// longer has the revision. ctx needs a deadline, because a watch is silent about a revision that it lacks.
func (s *Source) Check(ctx context.Context, state State) (int64, error) {
	f := New(s, state, Options{})
	head, err := f.head(ctx)
	if err != nil || state.Revision <= 1 || state.Digest == 0 {
		return head, err
	}
	if uint32(state.Digest) == noPuts { // a compaction may have left nothing to watch
		switch compacted, err := s.compactedAt(ctx, state.Revision); {
		case err != nil:
			return head, err
		case compacted:
			if compacted, err = s.compactedAt(ctx, state.Revision+1); compacted {
				err = fmt.Errorf("%w: the copy is at revision %d", ErrCompacted, state.Revision)
			}
			return head, err
		}
	}
	w := &watcher{follower: f, revision: state.Revision, digest: state.Digest, checkOnly: true}
	if err := w.run(ctx); !errors.Is(err, errMatched) {
		return head, err
	}
	return head, nil
}

// compare returns ErrDiverged unless two digests of a revision are equal. Their deletions may differ if
// the source is compacted at that revision, which can remove them from a watch and from a snapshot.
func (s *Source) compare(ctx context.Context, revision int64, copied, found uint64) error {
	if copied == 0 || copied == found {
		return nil
	}
	if uint32(copied) == uint32(found) {
		if compacted, err := s.compactedAt(ctx, revision); compacted || err != nil {
			return err
		}
	}
	return fmt.Errorf("%w: revision %d has other contents", ErrDiverged, revision)
}

// compactedAt reports whether the source is compacted at the revision or a later one.
func (s *Source) compactedAt(ctx context.Context, revision int64) (bool, error) {
	request := &pb.RangeRequest{Key: []byte{0}, CountOnly: true, Revision: revision - 1}
	_, err := connect.Call(ctx, s.Logger, "read the source", pb.NewKVClient(s.Client).Range, request)
	if errors.Is(err, rpctypes.ErrGRPCCompacted) {
		return true, nil
	}
	return false, err
}

// CompactRevision returns the revision at which the source is compacted, but at least known and at most last. A
// watch does not show compactions. It takes one read unless there was one after known.
func (s *Source) CompactRevision(ctx context.Context, known, last int64) (int64, error) {
	for probe := max(known, 1) + 1; probe <= last && known < last; probe = (known + last + 1) / 2 {
		switch compacted, err := s.compactedAt(ctx, probe); {
		case err != nil:
			return known, err
		case compacted:
			known = probe
		case probe == max(known, 1)+1:
			return known, nil
		default:
			last = probe - 1
		}
	}
	return known, nil
}
