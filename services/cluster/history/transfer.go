package history

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"iter"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/services/api"
)

// Transfer describes an import, a copy or a move. Its transactions have a label like those of an undo, so Holdfast
// lists them as one [Change]. A plan can have only one transfer, and no other steps.
type Transfer struct {
	// From and To are the prefixes of the source and of the destination, which must not overlap. An import
	// has no From.
	From, To string
	// OneKey makes From and To single keys.
	OneKey bool
	// DeleteExtra deletes the keys of the destination that the source lacks.
	DeleteExtra bool
	// Move deletes each key of the source in the transaction that writes its copy.
	Move bool
	// OnlyMissing leaves each key that exists as it is.
	OnlyMissing bool
}

// The label of a transfer has a checksum as its selection. The highest bits of that say whether it is a move.
const (
	checksumBits = 20
	moveMark     = 0xa5e
)

// start makes the plan a transfer that has read the cluster at a revision.
func (p *Plan) start(t *Transfer, checksum uint32, revision int64) {
	p.transfer, p.revision = t, revision
	p.label.Progress.Selection = checksum >> 1 // moveMark has the highest bit
	if t.Move {
		p.label.Progress.Selection = moveMark<<checksumBits | checksum>>(32-checksumBits)
	}
	if t.Move && !t.OneKey {
		p.swept = append(p.swept, t.keys(t.From))
	}
	if t.DeleteExtra {
		p.swept = append(p.swept, t.keys(t.To))
	}
}

// labelledAsMove reports whether the label of a change is that of a move.
func (c Change) labelledAsMove() bool {
	return !IsUndo(c.Undo) && c.Undo.GetProgress().GetSelection()>>checksumBits == moveMark
}

// keys returns the range of From or To.
func (t *Transfer) keys(name string) api.Range {
	if t.OneKey {
		return api.Range{Key: name}
	}
	return Prefix(name)
}

// source returns the key whose copy is the given one.
func (t *Transfer) source(key []byte) []byte { return append([]byte(t.From), key[len(t.To):]...) }

// atomic reports whether the transfer, which may be nil, must be one transaction; see ErrNotAtomic.
func (t *Transfer) atomic() bool { return t != nil && t.Move && t.DeleteExtra }

// AddImport adds the steps that write the keys of a file. They must be in ascending order, and start with t.To.
// checksum identifies the file's contents, so that an undo can recognize the runs of one import.
//
// A lease in a file may be another cluster's, so it only decides whether its key is skipped. AddImport returns a
// *NeighbourError for a deletion that was probably not meant, and a *DeniedError for a key that the user may not read.
func (p *Plan) AddImport(
	ctx context.Context, t Transfer, file iter.Seq2[*mvccpb.KeyValue, error], checksum uint32,
) error {
	defer p.endProgress()
	keys := t.keys(t.To)
	if !t.DeleteExtra { // the user may lack the permission for other keys than those of the file
		for first, err := range file {
			if err != nil {
				return err
			}
			keys = api.Range{Key: string(first.GetKey())}
			break
		}
	}
	revision, err := p.cluster.head(ctx, keys)
	if denied(err) && keys.End == "" {
		return &DeniedError{Key: []byte(keys.Key), Verb: "read"}
	} else if err != nil {
		return err
	}
	p.start(&t, checksum, revision)
	return p.addTransfer(ctx, file, &clusterState{})
}

// ErrOnlyLeased is returned for a copy with DeleteExtra that would copy nothing, and so only empty its destination.
var ErrOnlyLeased = errors.New("every key of the source has a lease, so the copy would only delete keys")

// AddCopy adds the steps of a copy or a move. Its source is past, which must be a view of t.From, or the cluster if
// past is nil. Both sides are then read at one revision.
//
// It returns ErrNoMatch if the source has no key, ErrNotAtomic if a move with DeleteExtra would skip one,
// ErrOnlyLeased, ErrMissingSlash, and the errors of [Plan.AddImport].
func (p *Plan) AddCopy(ctx context.Context, t Transfer, past State) error {
	defer p.endProgress()
	readable := t.To
	if past == nil {
		readable = t.From
	}
	revision, err := p.cluster.head(ctx, t.keys(readable))
	if err != nil {
		return err
	}
	p.start(&t, crc32.ChecksumIEEE(fmt.Appendf(nil, "%q %q", t.From, t.To)), revision)
	source := past
	if past == nil {
		source = p.cluster.at(revision, t.keys(t.From))
	}
	found, copyable := false, p.options.Leases == IncludeLeases
	names := renaming{from: t.From, to: t.To}
	copies := func(yield func(*mvccpb.KeyValue, error) bool) {
		for kv, err := range source.Scan(ctx) {
			if err == nil {
				err = names.check(kv.GetKey())
			}
			if err == nil {
				found, copyable = true, copyable || kv.GetLease() == 0
				kv = &mvccpb.KeyValue{
					Key:   names.target(kv.GetKey()),
					Value: kv.GetValue(), Lease: kv.GetLease(), ModRevision: kv.GetModRevision(),
				}
			}
			if !yield(kv, err) {
				return
			}
		}
		if !found {
			yield(nil, ErrNoMatch)
		}
	}
	if err := p.addTransfer(ctx, copies, source); err != nil {
		return err
	}
	if !copyable && p.Counts[Delete] > 0 {
		return ErrOnlyLeased
	}
	return nil
}

// addTransfer adds the steps that give the destination the wanted keys. source knows the TTLs of their leases.
func (p *Plan) addTransfer(ctx context.Context, wanted iter.Seq2[*mvccpb.KeyValue, error], source State) error {
	t := p.transfer
	now := p.cluster.at(p.revision, t.keys(t.To))
	differences := lookUp(ctx, wanted, now)
	if t.DeleteExtra {
		differences = Compare(wanted, now.Scan(ctx))
	}
	neighbours := newNeighbours(t.To)
	for d, err := range differences {
		if err != nil {
			return err
		}
		action := t.decide(d, p.options.Leases)
		if t.atomic() && d.Then != nil && !action.Writes() {
			return ErrNotAtomic
		}
		neighbours.add(action, d)
		step := p.count(action, d, source.LeaseTTL(d.Then.GetLease()))
		if t.Move && d.Then != nil {
			step.With = &Step{Action: Delete, Key: t.source(step.Key), ModRevision: d.Then.GetModRevision()}
		}
		if err := p.store(step); err != nil {
			return err
		}
	}
	return neighbours.check()
}

// decide is Leases.Decide for a transfer. It gives d.Then the lease with which the key is to be written.
func (t *Transfer) decide(d Difference, leases Leases) Action {
	if t.OnlyMissing && d.Now != nil {
		return Kept
	}
	isImport := t.From == ""
	sourceLeased, destinationLeased := d.Then.GetLease() != 0, d.Now.GetLease() != 0
	if d.Then != nil && !t.Move && (isImport || !sourceLeased) {
		d.Then.Lease = d.Now.GetLease() // a key that lost its lease would outlive its client
	}
	action := IncludeLeases.Decide(d)
	if action == Unchanged && t.Move { // the source must still be deleted
		action = Revert
	}
	switch {
	case action == Unchanged, !sourceLeased && !destinationLeased:
		return action
	case t.Move && d.Then != nil && !sourceLeased:
		// With the destination's lease the only copy would expire, and without it a lock would become permanent.
		return SkipLease
	case leases == ExcludeLeases:
		return Excluded
	case isImport && d.Now == nil:
		return SkipPermanent
	case leases == SkipLeases:
		return SkipLeased
	}
	return action
}

// lookUp pairs each wanted key with that of a state. Unlike Compare, it does not read the keys in between, which
// may be most of the store.
func lookUp(ctx context.Context, wanted iter.Seq2[*mvccpb.KeyValue, error], now State) iter.Seq2[Difference, error] {
	return Sequence(func(emit func(Difference) bool) error {
		next, stop := iter.Pull2(wanted)
		defer stop()
		for size := pageKeysFirst; ; {
			var page []*mvccpb.KeyValue
			var keys [][]byte
			for len(page) < size {
				kv, err, more := next()
				if err != nil {
					return err
				} else if !more {
					break
				}
				page, keys = append(page, kv), append(keys, kv.GetKey())
			}
			if len(page) == 0 {
				return nil
			}
			found, err := now.Get(ctx, keys)
			if denied(err) {
				return firstUnreadable(ctx, now, keys, err)
			} else if err != nil {
				return err
			}
			read := 0
			for i, kv := range page {
				read += len(kv.GetValue()) + len(found[i].GetValue())
				if !emit(Difference{Then: kv, Now: found[i]}) {
					return nil
				}
			}
			size = nextPageSize(size, read, txnOpsMax)
		}
	})
}

// firstUnreadable returns a *DeniedError for the first key that the user may not read, or cause if there is none.
func firstUnreadable(ctx context.Context, state State, keys [][]byte, cause error) error {
	for _, key := range keys {
		if _, err := state.Get(ctx, [][]byte{key}); denied(err) {
			return &DeniedError{Key: key, Verb: "read"}
		} else if err != nil {
			return err
		}
	}
	return cause
}
