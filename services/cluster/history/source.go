// Package history reads the past of a range of keys, and returns keys to it.
//
// The past comes from a [Source]: a running [Cluster], Holdfast or etcd, or a backup. [Compare] finds the
// differences between two of its states. A [Plan] holds the writes that remove such differences, and
// [Plan.Apply] makes them. A plan can also be a [Transfer], whose values come from a file or from other keys.
//
// # Guarantees
//
//   - A plan is complete before its first write, and has its own copy of the values. What the user
//     confirmed is therefore what is written, and a later compaction cannot stop it.
//   - Each write is conditional on the version of the key that the plan saw.
//   - [Plan.Check] finds, before the first write, what the cluster would refuse for a permission or a limit.
//   - Both writes for a moved key are in one transaction, also in the undo of the move's revisions.
//   - The history behind a plan is complete: a watch ends only with proof that it has caught up, and
//     its events are counted. For a backup, the caller must also call [Cluster.Prove].
//   - A plan stops if the cluster is restored or replaced after it was read.
//   - The transactions of a plan have one label, so Holdfast lists them as one [Change].
//   - Keys are streamed, so memory does not grow with their number. A large plan is a temporary file.
//
// The commands and the console both use this package, so there is one implementation of undo.
package history

import (
	"context"
	"fmt"
	"iter"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/services/api"
)

// Source has the past of a cluster. An iterator ends after its first error.
type Source interface {
	// View calls use with the state at a point. The state may be asked only for the given keys, and
	// only until use returns.
	View(ctx context.Context, at When, keys api.Range, use func(State) error) error
	// Changes summarizes the selected revisions, newest first. If the source no longer has all of them,
	// a *CutError follows those that it has.
	Changes(ctx context.Context, q Query) iter.Seq2[Change, error]
	// Events returns the events of the selected revisions, oldest first, or a *CutError. For a cluster,
	// the query's Until must be a revision that changed one of its keys.
	Events(ctx context.Context, q Query) iter.Seq2[*mvccpb.Event, error]
}

// Query selects the changes of some keys in the revisions after Since, up to and including Until.
type Query struct {
	Keys api.Range
	// Until is 0 for the newest revision.
	Since, Until int64
	// Limit is the most results that the caller will take from Changes, or 0 if it may take all.
	Limit int
	// Overlapping selects an undo by any of its revisions, instead of only by its last one.
	Overlapping bool
	// NeedsTimes lets Changes return nothing if the source records no times.
	NeedsTimes bool
}

// State is the keys of a cluster at one revision. Its reads return a *CutError if that revision is compacted.
type State interface {
	Point() Point
	// Scan returns the keys in order.
	Scan(ctx context.Context) iter.Seq2[*mvccpb.KeyValue, error]
	// Get returns one result for each key, which is nil if the key does not exist.
	Get(ctx context.Context, keys [][]byte) ([]*mvccpb.KeyValue, error)
	// LeaseTTL returns the granted TTL of a lease in seconds, or 0 if it is unknown.
	LeaseTTL(id int64) int64
}

// Point is what a [When] turned out to mean.
type Point struct {
	ClusterID uint64
	Revision  int64
	// Time is the instant that was asked for. It is zero if a revision was.
	Time time.Time
	// WholeSecond is as in When.
	WholeSecond bool
	// SameSecond is the number of revisions after Revision that are within the precision of Time. They
	// may have preceded it.
	SameSecond int64
}

// CutError says that a source no longer has the revisions that a read needs.
type CutError struct {
	// Oldest is the oldest revision whose state the source has.
	Oldest int64
	// Timeline is that of the backup, or 0 if the source is a cluster.
	Timeline uint32
}

func (e *CutError) Error() string {
	if e.Timeline != 0 {
		return fmt.Sprintf("timeline %d of the backup begins at revision %d", e.Timeline, e.Oldest)
	}
	return fmt.Sprintf("the history before revision %d is compacted", e.Oldest)
}

// noLimit is the End of a range without an upper limit. It is also the lowest key.
const noLimit = "\x00"

// Prefix returns the range of the keys with a prefix, which may be empty.
func Prefix(prefix string) api.Range {
	for i := len(prefix) - 1; i >= 0; i-- {
		if prefix[i] != 0xff {
			return api.Range{Key: prefix, End: prefix[:i] + string([]byte{prefix[i] + 1})}
		}
	}
	return api.Range{Key: max(prefix, noLimit), End: noLimit}
}

// Contains reports whether a key is in a range.
func Contains(r api.Range, key []byte) bool {
	if r.End == "" {
		return string(key) == r.Key
	}
	return string(key) >= r.Key && (r.End == noLimit || string(key) < r.End)
}

// narrow returns the keys of r that have a prefix. There must be one.
func narrow(r api.Range, prefix string) api.Range {
	if r.End == "" {
		return r
	}
	p := Prefix(prefix)
	if p.End == noLimit || r.End != noLimit && r.End < p.End {
		p.End = r.End
	}
	return api.Range{Key: max(r.Key, p.Key), End: p.End}
}

// Sequence turns a function that emits items and returns an error into an iterator. produce should return
// once emit has returned false.
func Sequence[T any](produce func(emit func(T) bool) error) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		wanted := true
		err := produce(func(item T) bool {
			wanted = wanted && yield(item, nil)
			return wanted
		})
		if err != nil && wanted {
			var none T
			yield(none, err)
		}
	}
}
