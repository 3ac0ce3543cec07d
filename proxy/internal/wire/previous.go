package wire

import (
	"sort"

	"google.golang.org/protobuf/encoding/protowire"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
)

// kvCreateRevision is the field number of create_revision in mvccpb.KeyValue.
const kvCreateRevision protowire.Number = 2

// Incomplete identifies a revision of Events in which a put to an existing key, or a deletion, has no
// previous value.
type Incomplete struct {
	Index int
	// Certain is false if the only such events are deletions that name no previous revision. Either they
	// are at the compact revision, or their key was created in the same revision and had no value before it.
	Certain bool
}

// incomplete reports whether revision is Incomplete, and whether that is certain.
func incomplete(revision *feedv1.Revision) (found, certain bool) {
	for _, e := range revision.GetEvents() {
		switch {
		case len(e.GetPreviousKv()) > 0:
		case e.GetPreviousModRevision() > 0:
			return true, true
		case e.GetDeleted():
			found = true
		default: // at the compact revision, a node's history names no previous revision
			if created := int64(PeekVarint(e.GetKv(), kvCreateRevision)); created > 0 && created < revision.GetRevision() {
				return true, true
			}
		}
	}
	return found, false
}

// FirstIncomplete returns the first incomplete revision at or after index from. Its Index is Len if there
// is none, which is always so for events that were encoded without previous values.
func (e *Events) FirstIncomplete(from int) Incomplete {
	if i := sort.Search(len(e.incomplete), func(i int) bool { return e.incomplete[i].Index >= from }); i < len(e.incomplete) {
		return e.incomplete[i]
	}
	return Incomplete{Index: e.Len()}
}
