package history

import (
	"context"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"
)

// DeniedError names the first key of a plan for which the user lacks a permission.
type DeniedError struct {
	Key []byte
	// Verb is "read" or "write".
	Verb string
}

func (e *DeniedError) Error() string {
	return fmt.Sprintf("permission denied: this user may not %s %q", e.Verb, e.Key)
}

func denied(err error) bool { return errors.Is(err, rpctypes.ErrGRPCPermissionDenied) }

// Check finds what the cluster would refuse, so that a preview predicts [Plan.Apply]. It changes no key. It returns
// a *DeniedError or ErrNotAtomic, and turns each write that is too large into a skip.
func (p *Plan) Check(ctx context.Context) error {
	if p.Counts.Writes() == 0 {
		return nil
	}
	if err := p.checkPermissions(ctx); err != nil {
		return err
	}
	if p.transfer.atomic() {
		return p.checkAtomic(ctx)
	}
	return p.checkSizes(ctx)
}

// checkPermissions compares the keys with the user's roles. Those do not apply while auth is off or behind a proxy
// that renames keys, so the cluster has to confirm a refusal.
func (p *Plan) checkPermissions(ctx context.Context) error {
	if p.cluster.User == "" {
		return nil
	}
	writable, err := p.cluster.permitted(ctx, authpb.Permission_WRITE)
	if err != nil { // for example, auth is off and the user does not exist; Apply reports what matters
		return ctx.Err()
	}
	if all := Prefix(""); writable.Covers(all.Key, all.End) {
		return nil
	}
	for step, err := range p.stored() {
		if err != nil {
			return err
		}
		for _, half := range step.halves() {
			if !step.Action.Writes() || writable.Covers(string(half.Key), "") {
				continue
			}
			err := p.probe(ctx, []Step{{Action: Delete, Key: half.Key}})
			if denied(err) {
				return &DeniedError{Key: half.Key, Verb: "write"}
			}
			return err
		}
	}
	return nil
}

func (p *Plan) checkAtomic(ctx context.Context) error {
	if p.writeBytes > wholeBytesMax {
		return ErrNotAtomic
	}
	var batch []Step
	for step, err := range p.stored() {
		if err != nil {
			return err
		} else if step.Action.Writes() {
			batch = append(batch, step)
		}
	}
	err := p.probe(ctx, batch)
	if exceedsLimit(err) {
		return ErrNotAtomic
	}
	return err
}

// checkSizes finds the smallest write that exceeds the cluster's request limit, which no call reports.
func (p *Plan) checkSizes(ctx context.Context) error {
	fitsBytes := 2 << 10 // a cluster with a lower limit would be of little use
	if p.largest.bytes() <= fitsBytes {
		return nil
	}
	if err := p.probe(ctx, []Step{p.largest}); !exceedsLimit(err) {
		return err
	}
	p.tooLargeBytes = p.largest.bytes()
	for step, err := range p.stored() {
		if err == nil && step.Action.Writes() && step.bytes() > fitsBytes {
			err = p.probe(ctx, []Step{step})
			if err == nil {
				fitsBytes = step.bytes()
			}
		}
		if exceedsLimit(err) {
			p.tooLargeBytes = step.bytes()
		} else if err != nil {
			return err
		}
	}
	p.Counts[Recreate], p.Counts[Revert], p.Counts[Delete] = 0, 0, 0
	for step, err := range p.Steps() {
		if err != nil {
			return err
		} else if step.Action.Writes() || step.Action == SkipTooLarge {
			p.Counts[step.Action]++
		}
	}
	return nil
}

// probe sends a transaction with the keys and the size of the one for a batch, and with a condition that is never
// true. It has no puts, because a put that exceeds the quota raises an alarm even if it is not executed.
func (p *Plan) probe(ctx context.Context, batch []Step) error {
	actual, err := p.request(batch, true)
	if err != nil {
		return err
	}
	key := batch[0].Key
	txn := &pb.TxnRequest{Compare: []*pb.Compare{compareRevision(key, pb.Compare_LESS, 0)}}
	for _, step := range allHalves(batch) {
		txn.Success = append(txn.Success, Step{Action: Delete, Key: step.Key}.operation())
	}
	padding := &pb.Compare_Value{}
	txn.Compare = append(txn.Compare, &pb.Compare{Key: key, Target: pb.Compare_VALUE, TargetUnion: padding})
	padding.Value = make([]byte, max(proto.Size(actual)-proto.Size(txn), 0))
	_, err = p.cluster.call(ctx, "check the writes", pb.NewKVClient(p.cluster.Conn).Txn, txn)
	return err
}
