package history

import (
	"context"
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
// A lease in a file may be another cluster's, so it only decides whether its key is skipped.
func (p *Plan) AddImport(
	ctx context.Context, t Transfer, file iter.Seq2[*mvccpb.KeyValue, error], checksum uint32,
) error {
	defer p.endProgress()
	p.transfer, p.label.Progress.Selection = &t, checksum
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
	return p.cluster.View(ctx, When{}, keys, func(now State) error {
		return p.addTransfer(ctx, file, p.cluster.at(now.Point().Revision, t.keys(t.To)))
	})
}

// AddCopy adds the steps of a copy or a move, which reads both sides at one revision. It returns ErrNoMatch if the
// source has no key, and ErrNotAtomic if a move with DeleteExtra would skip one.
func (p *Plan) AddCopy(ctx context.Context, t Transfer) error {
	defer p.endProgress()
	p.transfer = &t
	p.label.Progress.Selection = crc32.ChecksumIEEE(fmt.Appendf(nil, "%q %q %t", t.From, t.To, t.Move))
	return p.cluster.View(ctx, When{}, t.keys(t.From), func(source State) error {
		copies := Sequence(func(emit func(*mvccpb.KeyValue) bool) error {
			result := ErrNoMatch
			for kv, err := range source.Scan(ctx) {
				result = err
				if err != nil {
					break
				}
				copied := &mvccpb.KeyValue{
					Key:   append([]byte(t.To), kv.GetKey()[len(t.From):]...),
					Value: kv.GetValue(), Lease: kv.GetLease(), ModRevision: kv.GetModRevision(),
				}
				if !emit(copied) {
					break
				}
			}
			return result
		})
		return p.addTransfer(ctx, copies, p.cluster.at(source.Point().Revision, t.keys(t.To)))
	})
}

func (p *Plan) addTransfer(ctx context.Context, wanted iter.Seq2[*mvccpb.KeyValue, error], now State) error {
	differences := lookUp(ctx, wanted, now)
	if p.transfer.DeleteExtra {
		differences = Compare(wanted, now.Scan(ctx))
	}
	for d, err := range differences {
		if err != nil {
			return err
		}
		action := p.transfer.decide(d, p.options.Leases)
		if p.transfer.atomic() && d.Then != nil && !action.Writes() {
			return ErrNotAtomic
		}
		if err := p.add(action, d, now); err != nil {
			return err
		}
	}
	return nil
}

// decide is Leases.Decide for a transfer. It gives d.Then the lease with which the key is to be written.
func (t *Transfer) decide(d Difference, leases Leases) Action {
	leased := d.Then.GetLease() != 0 || d.Now.GetLease() != 0
	if d.Then != nil && !t.Move && (t.From == "" || d.Then.GetLease() == 0) {
		d.Then.Lease = d.Now.GetLease() // a key that lost its lease would outlive its client
	}
	action := leases.Decide(d)
	if action == Unchanged && t.Move { // the source must still be deleted
		action = Revert
	}
	if action != Unchanged && leased && leases == SkipLeases {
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
			if err != nil {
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
