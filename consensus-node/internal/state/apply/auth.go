package apply

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// identify sets the caller of a command. Each kind of command then checks the caller's permission.
// Compactions and alarms have no check here, because members also propose them on their own; as in etcd, the
// API layer checks those that clients request.
func (s *step) identify(c *journalv1.Command) (err error) {
	s.caller, err = s.m.auth.Recheck(c.GetUser(), c.GetAuthRevision())
	return err
}

func (s *step) changeAuth(req *pb.InternalRaftRequest) (Outcome, error) {
	if err := s.caller.Root(); err != nil {
		return refused(err), nil
	}
	if req.GetAuthEnable() != nil { // the store refuses to enable auth unless the batch sets the feature level
		s.res.Batch.Put(schema.OwnMeta, []byte(schema.OwnMetaFormat), s.m.level.Row())
	}
	header := s.header()
	resp, err := s.m.auth.Change(req, header, &s.res.Batch)
	if err != nil {
		return refused(err), nil
	}
	return s.answered(resp, header), nil
}

func (s *step) login(c *journalv1.Command) Outcome {
	if err := s.m.auth.Login(c.GetUser(), c.GetAuthRevision(), c.GetLogin(), &s.res.Batch); err != nil {
		return refused(err)
	}
	return s.done(nil)
}
