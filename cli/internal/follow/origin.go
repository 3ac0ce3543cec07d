package follow

import (
	"context"
	"math"
	"os"
	"slices"
	"time"

	"go.etcd.io/bbolt"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	historyv1 "github.com/holdfastdb/holdfast/proto/holdfast/history/v1"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// Origin is what a source knows about where its history comes from.
type Origin struct {
	// Generations holds the source's own generation, its known ancestors, and the one that it has copied as a
	// standby or the target of a migration. 0 stands for a generation without a number. etcd has only those of
	// the Holdfast snapshot from which it was restored, if any.
	Generations []uint64
	// Inherited is an upper bound on the revisions that the source's own generation did not write.
	Inherited int64
	// BeganEmpty is set if the source's own generation is known to have written every revision.
	BeganEmpty bool
}

// Includes reports whether a generation has a number, and is the source's own or one that it descends from.
func (o Origin) Includes(generation uint64) bool {
	return generation != 0 && slices.Contains(o.Generations, generation)
}

// GenerationNumber returns the number of the state's generation, or 0 if it has none.
func (s State) GenerationNumber() uint64 {
	if s.Generation == nil {
		return 0
	}
	return *s.Generation
}

// Identity names a cluster. Generation is 0 if it has no number.
type Identity struct{ ClusterID, Generation uint64 }

// Identity returns the cluster that the state is from.
func (s State) Identity() Identity { return Identity{s.ClusterID, s.GenerationNumber()} }

// ReadGeneration returns the generation that a snapshot file stores, or 0.
func ReadGeneration(file *os.File) (generation uint64, _ error) {
	err := ViewDatabase(file, func(tx *bbolt.Tx) (err error) {
		generation, _, err = schema.Generation(rowsOf(tx))
		return err
	})
	return generation, err
}

func rowsOf(tx *bbolt.Tx) schema.Rows {
	return func(name string, fn func(key, value []byte) error) error {
		if bucket := tx.Bucket([]byte(name)); bucket != nil {
			return bucket.ForEach(fn)
		}
		return nil
	}
}

// runningHashKey is the row of schema.OwnMeta whose peerv1.History says how the generation began.
const runningHashKey = "history_marks"

// storedOrigin returns the part of the origin that the snapshot's database records.
func (s *Snapshot) storedOrigin() (Origin, error) {
	origin := Origin{Inherited: math.MaxInt64}
	err := ViewDatabase(s.File, func(tx *bbolt.Tx) (err error) {
		var record peerv1.History
		// etcd keeps the row of the Holdfast cluster from which it was restored, so it counts only with a generation.
		if meta := tx.Bucket([]byte(schema.OwnMeta)); meta != nil && s.GenerationNumber() != 0 {
			readable := record.UnmarshalVT(meta.Get([]byte(runningHashKey))) == nil
			origin.BeganEmpty = readable && record.GetOrigin() == peerv1.Origin_ORIGIN_EMPTY
		}
		origin.Generations, err = schema.Ancestry(rowsOf(tx))
		return err
	})
	return origin, err
}

// Origin returns the origin of the source, from which the snapshot was downloaded.
func (s *Source) Origin(ctx context.Context, snapshot *Snapshot) (Origin, error) {
	origin, err := snapshot.storedOrigin()
	generation := snapshot.Generation
	if err != nil || generation == nil {
		return origin, err
	}
	origin.Generations, origin.Inherited = append(origin.Generations, *generation), snapshot.Revision
	imported, err := s.ImportStatus(ctx)
	if state := imported.GetState(); state != nil {
		origin.BeganEmpty = false
		if copied := state.GetClaim().GetSourceGeneration(); copied != 0 {
			origin.Generations = append(origin.Generations, copied)
		}
		return origin, nil
	}
	if err != nil || *generation == 0 {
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
