// Package migration holds the replicated state of an import from another cluster, and decides which
// steps of holdfast.migration.v1 are valid. It is a pure core; package apply makes the changes.
//
// # Guarantees
//
//   - A migrator first claims the import, and only the one with the latest claim can change the cluster or
//     finish the import. After its claim, no step of an earlier claim is applied, however delayed.
//   - A step is applied at most once, and one that is refused changes nothing.
//   - A message of changes takes effect as a whole, however many parts it arrives in.
package migration

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// The rows of schema.OwnImport.
const (
	stateKey = "state"
	// IncompleteKey exists while keys may be missing, because the import has not yet reached the source's
	// compact revision (the base revision).
	IncompleteKey = "incomplete"
)

const (
	// PartBytesMax limits the data of one part.
	PartBytesMax = 256 << 10
	// partsMax limits a message of changes, and thus one revision, to 1 GiB.
	partsMax = 4096
)

var (
	// ErrImporting is returned for a client's write while an import is active.
	ErrImporting = status.Error(codes.FailedPrecondition,
		`holdfast: the cluster is the target of a migration and accepts no writes until "holdfast migrate cutover"`)
	// ErrClaim is returned for a migrator's step if the import has since been claimed again or finished.
	ErrClaim = status.Error(codes.Aborted, "holdfast: another migrator has claimed or finished the import")
)

// Invalid returns the error for a malformed step.
func Invalid(format string, args ...any) error {
	return status.Errorf(codes.InvalidArgument, "holdfast: invalid import step: "+format, args...)
}

// Active reports whether state is that of an import that has begun and not finished.
func Active(state *migrationv1.State) bool { return state != nil && state.Finished == nil }

// Import is the state of a cluster's import. The zero value means that there has been none.
type Import struct {
	state     *migrationv1.State
	parts     [][]byte
	currentAt Step
}

// State returns the immutable state, or nil if there has been no import.
func (im *Import) State() *migrationv1.State { return im.state }

// Active reports whether the import has begun and not finished.
func (im *Import) Active() bool { return Active(im.state) }

// Check reports whether the step has already been applied. It returns an error if the step is neither a
// repeat nor the valid next step.
func (im *Import) Check(r *migrationv1.ImportRequest) (repeated bool, err error) {
	claim, valid := r.GetClaim(), im.state.GetClaim()
	holds := claimNumber(claim) == claimNumber(valid) && claim.GetToken() == valid.GetToken()
	switch {
	case claim.GetToken() == 0 || r.GetStep() == nil || (r.GetTake() != nil) != (r.GetSequence() == 0):
		return false, Invalid("it needs a claim and an action, and only a new claim has sequence 0")
	case IsStandby(im.state) && !claim.GetStandby():
		return false, errOldMigrator
	case holds && r.GetSequence() <= im.state.GetSequence():
		return true, nil
	case r.GetTake() != nil:
		return false, im.checkTake(claim, r.GetTake())
	case !holds || !im.Active():
		return false, ErrClaim
	case r.GetSequence() != im.state.GetSequence()+1:
		return false, Invalid("sequence %d follows %d", r.GetSequence(), im.state.GetSequence())
	case r.GetPart() != nil:
		return false, im.checkPart(r.GetPart())
	}
	return false, nil
}

// claimNumber returns a claim's position among the claims of its import. The released field is named generation,
// which elsewhere means the life of a cluster.
func claimNumber(claim *migrationv1.Claim) uint64 { return claim.GetGeneration() }

func (im *Import) checkTake(claim *migrationv1.Claim, take *migrationv1.Take) error {
	switch {
	case claimNumber(claim) != claimNumber(im.state.GetClaim())+1, im.state.GetFinished() != nil && !take.GetReopen():
		return ErrClaim
	case im.state.GetFinished().GetForcedAtRevision() != 0:
		return errForced
	case im.state != nil && take.GetSourceClusterId() != im.state.GetSourceClusterId():
		return status.Errorf(codes.FailedPrecondition, "holdfast: the cluster has imported from cluster %x, not from %x",
			im.state.GetSourceClusterId(), take.GetSourceClusterId())
	}
	return nil
}

func (im *Import) checkPart(part *migrationv1.Part) error {
	switch {
	case len(part.GetData()) > PartBytesMax:
		return Invalid("a part has %d bytes, and the limit is %d", len(part.GetData()), PartBytesMax)
	case !part.GetFirst() && len(im.parts) == 0:
		return Invalid("the first part is missing")
	case !part.GetFirst() && len(im.parts) >= partsMax:
		return Invalid("the changes have more than %d parts", partsMax)
	}
	return nil
}

// Message returns the whole encoded Changes message: the parts received so far, followed by last.
func (im *Import) Message(last *migrationv1.Part) []byte {
	if last.GetFirst() {
		return last.GetData()
	}
	return slices.Concat(append(slices.Clone(im.parts), last.GetData())...)
}

// Next returns the state after a step that has passed Check. The caller may modify it before Commit.
func (im *Import) Next(r *migrationv1.ImportRequest) *migrationv1.State {
	next := &migrationv1.State{Id: r.GetClaim().GetToken(), SourceClusterId: r.GetTake().GetSourceClusterId()}
	if im.state != nil {
		next = proto.CloneOf(im.state)
	}
	if r.GetTake() != nil {
		next.Claim, next.Finished = r.GetClaim(), nil
	}
	next.Sequence = r.GetSequence()
	return next
}

// Commit records an applied step. revision is the cluster's revision after it.
func (im *Import) Commit(r *migrationv1.ImportRequest, next *migrationv1.State, revision int64, b *dbformat.Batch) {
	part := r.GetPart()
	if part == nil || part.GetFirst() || part.GetLast() {
		for i := range im.parts {
			b.Remove(schema.OwnImportParts, partKey(i))
		}
		im.parts = nil
	}
	if part != nil && !part.GetLast() {
		b.Put(schema.OwnImportParts, partKey(len(im.parts)), part.GetData())
		im.parts = append(im.parts, part.GetData())
	}
	row, _ := proto.MarshalOptions{Deterministic: true}.Marshal(next) // cannot fail: State has only numbers
	b.Put(schema.OwnImport, []byte(stateKey), row)
	if revision < next.GetBaseRevision() {
		b.Put(schema.OwnImport, []byte(IncompleteKey), []byte{1})
	} else {
		b.Remove(schema.OwnImport, []byte(IncompleteKey))
	}
	im.state = next
}

func partKey(position int) []byte { return binary.BigEndian.AppendUint32(nil, uint32(position)) }

// Restore rebuilds the state. rows calls fn for every row of a bucket, and may reuse key and value.
func Restore(rows func(bucket string, fn func(key, value []byte) error) error) (Import, error) {
	var im Import
	err := rows(schema.OwnImport, func(key, value []byte) error {
		if string(key) != stateKey {
			return nil
		}
		im.state = &migrationv1.State{}
		return proto.Unmarshal(value, im.state)
	})
	if err == nil {
		err = rows(schema.OwnImportParts, func(_, value []byte) error {
			im.parts = append(im.parts, bytes.Clone(value))
			return nil
		})
	}
	if err != nil {
		return Import{}, fmt.Errorf("migration: restoring the import: %w", err)
	}
	return im, nil
}
