package apply

import (
	"cmp"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/auth"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/lease"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/migration"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// allowedDuringImport reports whether a command leaves the imported keys, leases, users and roles alone.
func allowedDuringImport(c *journalv1.Command) bool {
	switch c.GetCommand().(type) {
	case *journalv1.Command_ImportStep, *journalv1.Command_ViewChange, *journalv1.Command_Alarm,
		*journalv1.Command_MemberAttributes, *journalv1.Command_ClusterVersion, *journalv1.Command_ExtendTokens,
		*journalv1.Command_AllowCompression:
		return true
	}
	return false
}

// ImportStatus returns the response of the Migration service.
func (v *View) ImportStatus() *migrationv1.ImportResponse {
	return &migrationv1.ImportResponse{
		State: v.Import, Revision: v.KV.Revision(), CompactRevision: v.KV.CompactRevision(), Keys: v.KV.Keys(),
		Leases: int64(v.Leases.Len()), Users: int64(len(v.Auth.UserNames())), AuthEnabled: v.Auth.Enabled(),
	}
}

// CheckFirstImportStep returns the error with which apply would refuse the step, if there has been no import.
func (v *View) CheckFirstImportStep(r *migrationv1.ImportRequest) error {
	if v.Import != nil {
		return nil
	}
	if _, err := new(migration.Import).Check(r); err != nil {
		return err
	}
	return checkEmpty(v.KV.Revision(), v.Leases.Len(), v.Auth)
}

func checkEmpty(revision int64, leases int, users *auth.View) error {
	others := slices.DeleteFunc(slices.Concat(users.UserNames(), users.RoleNames()), func(name string) bool { return name == auth.Root })
	if revision > 1 || leases > 0 || len(others) > 0 {
		return status.Errorf(codes.FailedPrecondition,
			"holdfast: the cluster is not empty (revision %d, %d leases, %d users and roles other than root): migrate into a new cluster",
			revision, leases, len(others))
	}
	return nil
}

// importStep applies one step. standbyUnixMs is 0 unless it is the step of a standby.
func (s *step) importStep(r *migrationv1.ImportRequest, standbyUnixMs int64) (Outcome, error) {
	if err := s.caller.Root(); err != nil {
		return refused(err), nil
	}
	repeated, err := s.m.imports.Check(r)
	if err != nil {
		return refused(err), nil
	}
	if !repeated {
		next := s.m.imports.Next(r)
		next.StepUnixMs = standbyUnixMs
		switch {
		case migration.IsStandby(next) && r.GetTake().GetBumpRevision() != 0:
			err = s.forcePromotion(r.GetTake().GetBumpRevision(), next)
		case r.GetTake() != nil:
			err = s.takeImport()
		case r.GetFinish() != nil:
			err = s.finishImport(r.GetFinish(), next)
		default:
			err = s.importPart(r.GetPart(), next)
		}
		if err != nil {
			return decided(err)
		}
		s.m.imports.Commit(r, next, s.m.kv.Revision(), &s.res.Batch)
	}
	response := s.m.View().ImportStatus()
	s.m.view = nil // later commands of the entry change the state
	return s.done(response), nil
}

// takeImport begins the import or reopens a finished one, and does nothing if it is already active. It fails
// if clients have written to the cluster (when reopening: since the cutover), because the import would lose
// those writes.
func (s *step) takeImport() error {
	m := s.m
	if m.imports.Active() {
		return nil
	}
	leases, _ := m.leases.Page(0, m.leases.Len())
	users, finished := m.auth.View(), m.imports.State().GetFinished()
	if finished == nil {
		if err := checkEmpty(m.kv.Revision(), len(leases), users); err != nil {
			return err
		}
	} else if m.kv.Revision() != finished.GetRevision() || uint64(users.Version()) != finished.GetAuthVersion() ||
		slices.ContainsFunc(leases, func(l lease.Lease) bool { return l.GrantedSequence > finished.GetLeaseSequence() }) {
		return status.Errorf(codes.FailedPrecondition,
			"holdfast: keys, leases or users have changed since the cutover at revision %d", finished.GetRevision())
	}
	for _, l := range leases { // a checkpoint would shorten the TTL after the next cutover
		if l.RemainingTTLS > 0 {
			s.importLease(l.ID, l.TTLS)
		}
	}
	return s.putView(m.leases.PauseExpiry(true))
}

func (s *step) finishImport(finish *migrationv1.Finish, next *migrationv1.State) error {
	if err := s.importAlarm(); err != nil {
		return err
	}
	head := s.m.kv.Revision()
	if finish.GetRevision() != head || head < next.GetBaseRevision() {
		return migration.Invalid("cannot finish at revision %d: the cluster is at %d, and its base revision is %d (the source's compact revision, which the import must reach)",
			finish.GetRevision(), head, next.GetBaseRevision())
	}
	next.Finished = &migrationv1.Finished{
		Revision: head, LeaseSequence: s.m.leases.Sequence(), AuthVersion: uint64(s.m.auth.View().Version()),
	}
	return s.putView(s.m.leases.PauseExpiry(false))
}

// forcePromotion skips revisions and finishes the import. The compaction that goes with the skip makes clients
// list their keys again, since they may have seen revisions of the source that were never copied.
func (s *step) forcePromotion(bump int64, next *migrationv1.State) error {
	head := s.m.kv.Revision()
	if err := cmp.Or(s.m.imports.CheckPromotion(head, bump), s.importAlarm()); err != nil {
		return err
	}
	s.importKeys(&migration.Changes{SkipTo: head + bump})
	if err := s.finishImport(&migrationv1.Finish{Revision: head + bump}, next); err != nil {
		return err
	}
	next.Finished.ForcedAtRevision = head
	return nil
}

// importAlarm returns the error for an active CORRUPT or NOSPACE alarm. The step in which a migrator claims
// the import skips this check, so that a migration can always be aborted.
func (s *step) importAlarm() error {
	switch {
	case s.m.alarms.Has(pb.AlarmType_CORRUPT):
		return rpctypes.ErrGRPCCorrupt
	case s.m.alarms.Has(pb.AlarmType_NOSPACE):
		return rpctypes.ErrGRPCNoSpace
	}
	return nil
}

func (s *step) importPart(part *migrationv1.Part, next *migrationv1.State) error {
	if err := s.importAlarm(); err != nil || !part.GetLast() {
		return err
	}
	c, err := migration.Parse(s.m.imports.Message(part), s.m.kv.Revision(), next.GetBaseRevision())
	if err != nil {
		return err
	}
	next.BaseRevision = c.Base
	s.m.imports.SetCurrentAt(c.CurrentAt)
	if migration.IsStandby(next) && c.Progress != nil {
		next.Progress = c.Progress
	}
	if c.Auth != nil {
		// the store requires it before a row that enables auth
		s.res.Batch.Put(schema.OwnMeta, []byte(schema.OwnMetaFormat), s.m.level.Row())
		s.m.auth.Replace(c.Auth, &s.res.Batch)
		s.res.AuthImported = true
	}
	s.importKeys(c)
	s.importLeases(c)
	return nil
}

func (s *step) importKeys(c *migration.Changes) {
	kv, b, compacted := s.m.kv, &s.res.Batch, s.m.kv.CompactRevision()
	for _, writes := range c.Sparse {
		for i := range writes {
			b.Encoded = append(b.Encoded, dbformat.Encode(writes[i].KeyValue()))
		}
		s.keep(kv.Copy(writes))
	}
	if c.SkipTo > 0 {
		kv.SkipTo(c.SkipTo)
		s.res.Jumped = true
	}
	for _, writes := range c.Revisions {
		s.store(kv.Copy(writes))
	}
	if c.Compact > max(kv.CompactRevision(), 0) {
		_ = kv.Compact(c.Compact) // Parse has checked that it is not in the future
	}
	if kv.CompactRevision() > compacted {
		b.Put(schema.Meta, []byte(schema.MetaScheduledCompact), compactRow(kv.CompactRevision()))
	}
}

func (s *step) importLeases(c *migration.Changes) {
	if c.ReplaceLeases {
		stays := make(map[int64]bool, len(c.Granted))
		for _, l := range c.Granted {
			stays[l.GetId()] = true
		}
		leases, _ := s.m.leases.Page(0, s.m.leases.Len())
		for _, l := range leases {
			if !stays[l.ID] {
				s.dropLease(l.ID)
			}
		}
	}
	for _, id := range c.Revoked {
		s.dropLease(id)
	}
	for _, l := range c.Granted {
		if old, ok := s.m.leases.Get(l.GetId()); !ok || old.TTLS != l.GetTtlS() {
			s.importLease(l.GetId(), l.GetTtlS())
		}
	}
}

// importLease grants a lease, replacing any with the same ID. The ID and TTL must already be validated.
func (s *step) importLease(id, ttlS int64) {
	s.dropLease(id)
	if change, err := s.m.leases.Grant(id, ttlS); err == nil {
		s.changed(change)
		s.putLease(id)
	}
}

// dropLease removes a lease, if it exists, without deleting its keys.
func (s *step) dropLease(id int64) {
	if s.m.leases.Exists(id) {
		s.changed(s.m.leases.Remove(id))
		s.res.Batch.Remove(schema.Lease, lease.RowKey(id))
	}
}
