package migrate

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

const behindText = "cannot confirm that it has the latest writes"

// latestReads returns each kind of linearizable read of a prefix. They report whether it has a key that was written
// at a revision or later.
func (s *side) latestReads(t *testing.T, prefix string) map[string]func(revision int64) (bool, error) {
	t.Helper()
	key, end, large := []byte(prefix), []byte(prefix+"\xff"), grpc.MaxCallRecvMsgSize(1<<30)
	all := &pb.RangeRequest{Key: key, RangeEnd: end}
	has := func(response *pb.RangeResponse, revision int64) (found bool) {
		for _, kv := range response.GetKvs() {
			found = found || kv.GetModRevision() >= revision
		}
		return found
	}
	return map[string]func(int64) (bool, error){
		"range": func(revision int64) (bool, error) {
			response, err := s.Range(s.ctx(t), all, large)
			return has(response, revision), err
		},
		"transaction": func(revision int64) (bool, error) {
			txn := &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: all}}}}
			response, err := s.Txn(s.ctx(t), txn, large)
			return err == nil && has(response.GetResponses()[0].GetResponseRange(), revision), err
		},
		"comparison": func(revision int64) (bool, error) {
			older := &pb.Compare{
				Key: key, RangeEnd: end, Target: pb.Compare_MOD, Result: pb.Compare_LESS,
				TargetUnion: &pb.Compare_ModRevision{ModRevision: revision},
			}
			response, err := s.Txn(s.ctx(t), &pb.TxnRequest{Compare: []*pb.Compare{older}})
			return !response.GetSucceeded(), err
		},
		"stream": func(revision int64) (bool, error) {
			stream := call(t, s, s.RangeStream, all)
			for {
				part, err := stream.Recv()
				if err != nil || has(part.GetRangeResponse(), revision) {
					return err == nil, err
				}
			}
		},
	}
}

// requireCurrentReads requires that each kind of read on the target sees the write just before it.
func (m *migration) requireCurrentReads(t *testing.T, prefix string) {
	t.Helper()
	for name, read := range m.target.latestReads(t, prefix) {
		current, err := read(m.source.put(t, prefix+"key", name, 0))
		require.NoError(t, err, name)
		require.True(t, current, "the %s of %s is stale", name, prefix)
	}
}

// requireRefusesLatestReads requires that only serializable reads, and those of a past revision, are served.
func (s *side) requireRefusesLatestReads(t *testing.T, prefix string) {
	t.Helper()
	for name, read := range s.latestReads(t, prefix) {
		_, err := read(0)
		require.ErrorContains(t, err, behindText, name)
	}
	call(t, s, s.Range, &pb.RangeRequest{Key: []byte(prefix), Serializable: true})
	call(t, s, s.Range, &pb.RangeRequest{Key: []byte(prefix), Revision: s.revision(t)})
}

func TestALinearizableReadOfACopyIsCurrentOrFails(t *testing.T) {
	for group, start := range map[string]func(testing.TB, framework.Options) *framework.Cluster{
		"standby": framework.StandaloneCluster, "migrate": framework.Split,
	} {
		sim.Run(t, group, func(t *testing.T) {
			m, silence := between(member(t), newSide(t, start(t, framework.Options{}))).overLink(t)
			m.source.fill(t, "large/", 200, 10_000)
			run := startProgram(t, "holdfast", append([]string{group, "run"}, m.flags...)...)
			run.Await(t, "following the source")
			m.awaitRevision(t)
			began := time.Now()
			m.requireCurrentReads(t, "small/")
			require.Less(t, time.Since(began)/4, time.Second, "the time of one read")
			m.requireCurrentReads(t, "large/")

			heal := silence()
			m.source.put(t, "small/key", "missed", 0)
			m.target.requireRefusesLatestReads(t, "small/")
			heal()
			await(t, "the copy to catch up", func() bool { return m.target.revision(t) == m.source.revision(t) })
			m.requireCurrentReads(t, "small/")

			run.Kill()
			m.target.requireRefusesLatestReads(t, "large/")
		})
	}
}

func TestTheTargetOfEtcdServesCurrentReads(t *testing.T) {
	t.Parallel()
	m := simple(t)
	m.follow(t)
	for i := range 2 {
		m.requireCurrentReads(t, fmt.Sprint(i, "/"))
	}
}

// The primary's keys no longer change, but those of the cluster that has replaced it do.
func TestTheStandbyOfAReplacedPrimaryConfirmsNoRead(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		old := member(t)
		m, other := between(old, member(t)), between(old, member(t))
		m.runStandby(t)
		other.runStandby(t)
		m.standby(t, "promote", "--yes").succeeds(t)
		m.target.put(t, "key", "value", 0)
		other.target.requireRefusesLatestReads(t, "key")
	})
}
