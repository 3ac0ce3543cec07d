package apply

import (
	"cmp"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/migration"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
)

// ErrRequest is the outcome of a command whose request cannot be decoded. Every node produces the
// same outcome, so a malformed request does not stop the cluster.
var ErrRequest = status.Error(codes.Internal, "holdfast: cannot decode a request in the raft log")

// refused returns an outcome that fails with err, a gRPC status.
func refused(err error) Outcome { return Outcome{Err: err} }

// decided classifies an mvcc error: a gRPC status is the request's outcome, and any other error is
// a storage failure.
func decided(err error) (Outcome, error) {
	// Do not use errors.As: a wrapped status comes from the storage.
	if _, ok := err.(interface{ GRPCStatus() *status.Status }); ok {
		return refused(err), nil
	}
	return Outcome{}, err
}

// header returns a response header with the current revision.
func (s *step) header() *pb.ResponseHeader {
	return &pb.ResponseHeader{Revision: s.m.kv.Revision(), RaftTerm: s.m.term}
}

// answered sets the term in header and returns an outcome with response.
func (s *step) answered(response proto.Message, header *pb.ResponseHeader) Outcome {
	header.RaftTerm = s.m.term
	return Outcome{Response: response, Revision: header.Revision}
}

// done returns a successful outcome at the current revision, for a command whose response has no etcd header.
func (s *step) done(response proto.Message) Outcome {
	return Outcome{Response: response, Revision: s.m.kv.Revision()}
}

func (s *step) env(id uint64) mvcc.Env {
	return mvcc.Env{Values: s, Leases: s.m.leases, SkipReads: s.m.Waits != nil && !s.m.Waits(id)}
}

// command applies one command. A returned error is fatal to the process; all other failures are
// reported in the Outcome.
func (s *step) command(c *journalv1.Command) (Outcome, error) {
	out, err := s.dispatch(c)
	if err != nil {
		return Outcome{}, err
	}
	if s.m.Applied != nil {
		s.m.Applied(c, opOf(c), out)
	}
	out.ID = c.GetId()
	return out, nil
}

func (s *step) dispatch(c *journalv1.Command) (Outcome, error) {
	if c.GetLogin() != nil {
		return s.login(c), nil
	}
	if err := cmp.Or(s.barred(c), s.identify(c)); err != nil {
		return refused(err), nil
	}
	switch cmd := c.GetCommand().(type) {
	case *journalv1.Command_Put:
		return s.put(cmd.Put, s.env(c.GetId()))
	case *journalv1.Command_DeleteRange:
		return s.deleteRange(cmd.DeleteRange, s.env(c.GetId()))
	case *journalv1.Command_Txn:
		return s.txn(cmd.Txn, s.env(c.GetId()))
	case *journalv1.Command_Compact:
		return decode(cmd.Compact, &pb.CompactionRequest{}, s.compact)
	case *journalv1.Command_LeaseGrant:
		return decode(cmd.LeaseGrant, &pb.LeaseGrantRequest{}, s.grant)
	case *journalv1.Command_LeaseRevoke:
		return decode(cmd.LeaseRevoke, &consensusv1.LeaseRevoke{}, s.revoke)
	case *journalv1.Command_LeaseExpire:
		return s.expire(cmd.LeaseExpire)
	case *journalv1.Command_LeaseCheckpoint:
		return s.checkpoint(cmd.LeaseCheckpoint)
	case *journalv1.Command_ViewChange:
		return s.changeView(cmd.ViewChange)
	case *journalv1.Command_Alarm:
		return decode(cmd.Alarm, &pb.AlarmRequest{}, s.alarm)
	case *journalv1.Command_MemberAttributes:
		return s.memberAttributes(cmd.MemberAttributes), nil
	case *journalv1.Command_ClusterVersion:
		return s.clusterVersion(cmd.ClusterVersion)
	case *journalv1.Command_Auth:
		return decode(cmd.Auth, &pb.InternalRaftRequest{}, s.changeAuth)
	case *journalv1.Command_ExtendTokens:
		s.m.auth.Extend(cmd.ExtendTokens, &s.res.Batch)
		return s.done(nil), nil
	case *journalv1.Command_AllowCompression: // its entry has raised the feature level
		return s.done(nil), nil
	case *journalv1.Command_ImportStep:
		return decode(cmd.ImportStep, &migrationv1.ImportRequest{}, func(r *migrationv1.ImportRequest) (Outcome, error) {
			return s.importStep(r, c.GetStandbyUnixMs())
		})
	}
	return Outcome{}, ErrEntry
}

// barred returns an error if an import or an active alarm forbids the command. CORRUPT forbids
// commands that read or write keys; NOSPACE forbids commands that add data. A Txn is checked against
// NOSPACE later, once it is decoded.
func (s *step) barred(c *journalv1.Command) error {
	if s.m.imports.Active() && !allowedDuringImport(c) {
		return migration.WriteError(s.m.imports.State())
	}
	if len(s.m.alarms) == 0 {
		return nil
	}
	corrupt, full := s.m.alarms.Has(pb.AlarmType_CORRUPT), s.m.alarms.Has(pb.AlarmType_NOSPACE)
	switch c.GetCommand().(type) {
	case *journalv1.Command_Put, *journalv1.Command_LeaseGrant:
		if full && !corrupt {
			return rpctypes.ErrGRPCNoSpace
		}
	case *journalv1.Command_DeleteRange, *journalv1.Command_Txn, *journalv1.Command_Compact,
		*journalv1.Command_LeaseRevoke, *journalv1.Command_LeaseExpire:
	default:
		return nil
	}
	if corrupt {
		return rpctypes.ErrGRPCCorrupt
	}
	return nil
}

// decode unmarshals data into req and passes it to run.
func decode[R proto.Message](data []byte, req R, run func(R) (Outcome, error)) (Outcome, error) {
	if err := proto.Unmarshal(data, req); err != nil {
		return refused(ErrRequest), nil //nolint:nilerr // the error is reported in the outcome
	}
	return run(req)
}
