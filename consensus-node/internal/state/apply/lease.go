package apply

import (
	"bytes"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/lease"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

func (s *step) changed(change *feedv1.LeaseChange) {
	if len(s.span) > 0 {
		change.SpanContext = bytes.Clone(s.span) // do not keep the whole entry alive
	}
	s.res.LeaseChanges = append(s.res.LeaseChanges, change)
	s.res.LeaseRevisions = append(s.res.LeaseRevisions, s.m.kv.Revision())
}

func (s *step) putLease(id int64) {
	if l, ok := s.m.leases.Get(id); ok {
		key, value := lease.Row(l)
		s.res.Batch.Put(schema.Lease, key, value)
	}
}

func (s *step) grant(req *pb.LeaseGrantRequest) (Outcome, error) {
	if err := s.caller.Identified(); err != nil {
		return refused(err), nil
	}
	change, err := s.m.leases.Grant(req.ID, req.TTL)
	if err != nil {
		return refused(err), nil
	}
	s.changed(change)
	s.putLease(req.ID)
	resp := &pb.LeaseGrantResponse{Header: s.header(), ID: req.ID, TTL: req.TTL}
	return s.answered(resp, resp.Header), nil
}

// revoke applies a client's revoke. If the request identifies a specific grant, a later grant of the same ID
// is not revoked, because the owning lease-service blocked keepalives only for the earlier grant.
func (s *step) revoke(req *consensusv1.LeaseRevoke) (Outcome, error) {
	if err := s.caller.WriteLease(req.GetId(), s.m.leases); err != nil {
		return refused(err), nil
	}
	l, ok := s.m.leases.Get(req.GetId())
	if meant := req.GetGrantedSequence(); ok && meant != 0 && meant != l.GrantedSequence {
		return refused(lease.ErrGranted), nil
	}
	if err := s.revokeLease(req.GetId(), s.m.leases.KeyStrings(req.GetId()), false); err != nil {
		return refused(err), nil
	}
	resp := &pb.LeaseRevokeResponse{Header: s.header()}
	return s.answered(resp, resp.Header), nil
}

// revokeLease removes a lease and deletes its keys, all in one revision.
func (s *step) revokeLease(id int64, keys []string, expired bool) error {
	if !s.m.leases.Exists(id) {
		return rpctypes.ErrGRPCLeaseNotFound
	}
	eff := s.m.kv.DeleteKeys(keys)
	s.store(eff)
	return s.removeLeases([]int64{id}, expired, eff.Revision)
}

// removeLeases removes, in a single change, leases whose keys are already deleted.
func (s *step) removeLeases(ids []int64, expired bool, revision int64) error {
	change, err := s.m.leases.Revoke(ids, expired, revision)
	if err != nil {
		return err
	}
	s.changed(change)
	for _, id := range ids {
		s.res.Batch.Remove(schema.Lease, lease.RowKey(id))
	}
	return nil
}

// expire revokes the listed leases that the requesting lease-service instance owns. Each lease with keys gets
// its own revision; leases without keys create no revision and share one change. Leases that the instance
// does not own are left for their owner to evaluate again. So are leases granted after the expiry decision,
// which concerned an earlier lease with the same ID.
func (s *step) expire(cmd *journalv1.LeaseExpire) (Outcome, error) {
	claim := lease.Claim{Name: cmd.GetName(), Incarnation: cmd.GetIncarnation(), Epoch: cmd.GetEpoch()}
	decided := cmd.GetDecidedSequence()
	resp := &consensusv1.ExpireLeasesResponse{Outcomes: make([]consensusv1.ExpireOutcome, len(cmd.GetIds())), Revisions: make([]int64, len(cmd.GetIds()))}
	var bare []int64 // leases without keys
	for i, id := range cmd.GetIds() {
		l, ok := s.m.leases.Get(id)
		switch {
		case !ok:
			resp.Outcomes[i] = consensusv1.ExpireOutcome_EXPIRE_OUTCOME_NOT_FOUND
		case !s.m.leases.Owns(claim, id), decided != 0 && l.GrantedSequence > decided:
			resp.Outcomes[i] = consensusv1.ExpireOutcome_EXPIRE_OUTCOME_NOT_OWNER
		default:
			resp.Outcomes[i] = consensusv1.ExpireOutcome_EXPIRE_OUTCOME_REVOKED
			keys := s.m.leases.KeyStrings(id)
			if len(keys) == 0 {
				bare = append(bare, id)
				continue
			}
			if err := s.revokeLease(id, keys, true); err != nil {
				return Outcome{}, err
			}
			resp.Revisions[i] = s.m.kv.Revision()
		}
	}
	if len(bare) > 0 {
		if err := s.removeLeases(bare, true, 0); err != nil {
			return Outcome{}, err
		}
	}
	resp.Sequence = s.m.leases.Sequence()
	return s.done(resp), nil
}

// checkpoint records the remaining TTLs in cmd, either all or none, so that the requesting lease-service
// cannot believe it cleared a checkpoint that still exists. Missing leases and stale checkpoints are skipped.
func (s *step) checkpoint(cmd *journalv1.LeaseCheckpoints) (Outcome, error) {
	claim := lease.Claim{Name: cmd.GetName(), Incarnation: cmd.GetIncarnation(), Epoch: cmd.GetEpoch()}
	for _, c := range cmd.GetCheckpoints() {
		l, ok := s.m.leases.Get(c.GetId())
		switch {
		case !ok:
		case !s.m.leases.Owns(claim, c.GetId()):
			return refused(lease.ErrNotOwner), nil
		case c.GetRemainingTtlS() < 0 || c.GetRemainingTtlS() > l.TTLS:
			return refused(lease.ErrRemaining), nil
		}
	}
	for _, c := range cmd.GetCheckpoints() {
		change, err := s.m.leases.Checkpoint(c.GetId(), c.GetRemainingTtlS(), cmd.GetDecidedSequence())
		if err != nil {
			continue // lease missing or checkpoint stale; other errors were ruled out above
		}
		s.changed(change)
		s.putLease(c.GetId())
	}
	return s.done(&consensusv1.CheckpointLeasesResponse{Sequence: s.m.leases.Sequence()}), nil
}

func (s *step) changeView(cmd *journalv1.ViewChange) (Outcome, error) {
	before := &View{Leases: s.m.leases.View(), Members: s.m.members}
	change, err := s.m.leases.ChangeView(cmd)
	if err != nil {
		return refused(err), nil
	}
	if change.GetView().GetLineage() != before.Generation() && !before.GenerationPending() {
		s.res.Forced = true
		key, value := schema.AncestorRow(before.Generation())
		s.res.Batch.Put(schema.OwnMeta, key, value)
	}
	return s.done(change.GetView()), s.putView(change)
}

// putView publishes and stores a new lease-service membership.
func (s *step) putView(change *feedv1.LeaseChange) error {
	row, err := lease.ViewRow(change.GetView())
	if err != nil {
		return err
	}
	s.changed(change)
	s.res.Batch.Put(schema.OwnLease, []byte(lease.ViewKey), row)
	return nil
}
