package apply

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// compactRow encodes a compact revision in etcd's format.
func compactRow(rev int64) []byte {
	return mvcc.AppendBucketKey(nil, mvcc.Revision{Main: rev}, false)
}

func (s *step) compact(req *pb.CompactionRequest) (Outcome, error) {
	if err := s.m.kv.Compact(req.Revision); err != nil {
		return decided(err)
	}
	s.res.Batch.Put(schema.Meta, []byte(schema.MetaScheduledCompact), compactRow(req.Revision))
	resp := &pb.CompactionResponse{Header: s.header()}
	return s.answered(resp, resp.Header), nil
}

// Compacting reports whether CompactStep has work to do.
func (m *Machine) Compacting() bool { return m.kv.Compacting() || m.finished < m.kv.CompactRevision() }

// Compacted returns the highest revision whose compaction has finished, or -1 if there is none. It
// can advance while later compactions are still in progress.
func (m *Machine) Compacted() int64 { return m.finished }

// CompactStep removes up to limit revisions that compaction has made unreadable. The Batch has the
// index and term of the last applied entry, and done reports whether no work remains. The Batch
// that drops the last obsolete revision of a compaction also records that compaction as finished.
// For gapsMax, see mvcc.State.CompactStep.
//
// Views taken before the call can still read the revisions that the Batch drops, so they must be used with a
// database snapshot from before the Batch.
func (m *Machine) CompactStep(limit, gapsMax int) (b dbformat.Batch, done bool) {
	m.view = nil
	b.Index, b.Term = m.index, m.term
	b.Drop, done = m.kv.CompactStep(limit, gapsMax)
	if rev := m.kv.Compacted(); m.finished < rev {
		m.finished = rev
		b.Put(schema.Meta, []byte(schema.MetaFinishedCompact), compactRow(rev))
	}
	return b, done
}
