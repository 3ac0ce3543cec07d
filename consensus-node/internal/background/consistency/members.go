package consistency

import (
	"context"
	"errors"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node/propose"
	"github.com/holdfastdb/holdfast/consensus-node/internal/peers"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/transport"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
)

// Members is the [Cluster] of a running member.
type Members struct {
	MemberID    uint64
	Leads       func() bool
	Node        *node.Node
	Packer      *propose.Packer
	Client      peers.Client
	Transport   *transport.Transport
	HashChecker *peers.HashChecker
	// Timeout limits the wait for the other members' hashes. A member that does not answer at all,
	// as during its own initial check, gets only peers.QueryTimeout.
	Timeout time.Duration
}

// Self implements [Cluster].
func (m Members) Self() uint64 { return m.MemberID }

// Own implements [Cluster].
func (m Members) Own(ctx context.Context, revision int64) (Hash, error) {
	view, err := m.Node.Current()
	if err != nil {
		return Hash{}, err
	}
	defer view.Release()
	hash, err := view.Hash(ctx, revision)
	return Hash{Sum: hash.Hash, Revision: hash.Revision, Compact: hash.CompactRevision, Head: view.KV.Revision()}, err
}

// Now implements [Cluster].
func (m Members) Now() (head, compact int64) { return m.Node.Revisions() }

// Connected implements [Cluster].
func (m Members) Connected(id uint64) bool { return !m.Transport.ActiveSince(id).IsZero() }

// Diverged implements [Cluster].
func (m Members) Diverged(ctx context.Context, id uint64) bool {
	other, _ := m.Node.Members().Get(id)
	theirs, err := m.Transport.RunningHash(ctx, id, m.Client.URLsOf(other))
	return err != nil || m.HashChecker.Differs(theirs)
}

// Confirm implements [Cluster].
func (m Members) Confirm(ctx context.Context) error {
	if err := m.Node.Readable(ctx); err != nil {
		return err
	}
	if !m.Leads() {
		return errors.New("this member is no longer the leader")
	}
	return nil
}

// Raised implements [Cluster].
func (m Members) Raised(id uint64) bool {
	return m.Node.Alarms().Holds(apply.Alarm{Member: id, Type: pb.AlarmType_CORRUPT})
}

// Raise implements [Cluster].
func (m Members) Raise(ctx context.Context, id uint64) error {
	request := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: id, Alarm: pb.AlarmType_CORRUPT}
	_, err := m.Packer.Await(ctx, propose.Write{Command: apply.AlarmCommand(request)})
	return err
}

// Others implements [Cluster].
func (m Members) Others(ctx context.Context, revision int64, wait bool) []Sample {
	ctx, cancel := context.WithTimeout(ctx, m.Timeout)
	defer cancel()
	var minRevision int64
	if wait {
		minRevision = revision
	}
	others := slices.DeleteFunc(slices.Clone(m.Node.Members().Members()), func(other member.Member) bool { return other.ID == m.MemberID })
	return peers.AskAll(others, func(other member.Member) Sample {
		var r *pb.HashKVResponse
		err := m.Client.Ping(ctx, other)
		if err == nil {
			r, err = m.Client.HashKV(ctx, other, revision, minRevision)
		}
		return Sample{Member: other.ID, Err: err, Hash: Hash{
			Sum: r.GetHash(), Revision: r.GetHashRevision(), Compact: r.GetCompactRevision(),
			Head: r.GetHeader().GetRevision(),
		}}
	})
}

// Schedule is when the leader compares the members.
type Schedule struct {
	// Compare and Compacted are the intervals between calls of the Checker's methods; 0 means never.
	Compare, Compacted time.Duration
	// Timeout limits one step of a comparison.
	Timeout time.Duration
	Leads   func() bool
}

// Run makes the scheduled comparisons until ctx ends.
func (c *Checker) Run(ctx context.Context, s Schedule) error {
	compare, compacted := time.Tick(s.Compare), time.Tick(s.Compacted) // nil for 0
	for {
		check := c.Compare
		select {
		case <-compare:
		case <-compacted:
			check = c.Compacted
		case <-ctx.Done():
			return nil
		}
		if !s.Leads() {
			continue
		}
		const steps = 4 // confirm leadership twice, and query the others twice
		bounded, cancel := context.WithTimeout(ctx, steps*s.Timeout)
		if err := check(bounded); err != nil && ctx.Err() == nil {
			c.log.Warn("failed to compare the members' hashes", "error", err)
		}
		cancel()
	}
}
