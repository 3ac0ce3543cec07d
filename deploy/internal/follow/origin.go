package follow

import (
	"context"
	"encoding/binary"
	"time"

	"go.etcd.io/bbolt"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/deploy/internal/connect"
	historyv1 "github.com/holdfastdb/holdfast/proto/holdfast/history/v1"
	"github.com/holdfastdb/holdfast/services/schema"
)

// Origin is what a source knows about where its history comes from. etcd knows nothing.
type Origin struct {
	// Generations holds the source's own generation, the one from which it was restored, and the one that it has
	// copied as a standby or the target of a migration. An unknown one is 0.
	Generations []uint64
	// Inherited is an upper bound on the revisions that the source's own generation did not write. It is 1 if
	// the source is known to have begun empty.
	Inherited int64
}

// predecessorKey is the row of schema.OwnMeta in which a restore records the generation of its snapshot.
const predecessorKey = "predecessor"

// Origin returns the origin of the source, from which the snapshot was downloaded.
func (s *Source) Origin(ctx context.Context, snapshot *Snapshot) (Origin, error) {
	generation := snapshot.Generation
	if generation == nil {
		return Origin{}, nil
	}
	origin := Origin{Generations: []uint64{*generation}, Inherited: snapshot.Revision}
	err := ViewDatabase(snapshot.File, func(tx *bbolt.Tx) error {
		for _, row := range readRows(tx, schema.OwnMeta) {
			if string(row.Key) == predecessorKey && len(row.Value) == 8 {
				origin.Generations = append(origin.Generations, binary.BigEndian.Uint64(row.Value))
			}
		}
		return nil
	})
	if err != nil {
		return origin, err
	}
	imported, err := s.ImportStatus(ctx)
	origin.Generations = append(origin.Generations, imported.GetState().GetClaim().GetSourceGeneration())
	if err != nil || imported.GetState() != nil || *generation == 0 {
		return origin, err
	}
	// The number of a generation is the time at which it began.
	before := &historyv1.ResolveTimeRequest_UnixMs{UnixMs: time.Unix(0, int64(*generation)).UnixMilli() - 1}
	then, err := connect.Call(ctx, s.Logger, "look up the source's first revision",
		historyv1.NewHistoryClient(s.Client).ResolveTime, &historyv1.ResolveTimeRequest{Time: before})
	if status.Code(err) == codes.Unimplemented {
		return origin, nil
	}
	// A compaction drops the times of older revisions, so any other bound below it only shows where the times begin.
	if bound := then.GetMaxRevision(); bound == 1 || bound >= snapshot.CompactRevision {
		origin.Inherited = min(origin.Inherited, bound)
	}
	return origin, err
}
