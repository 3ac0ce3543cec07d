package automember

import (
	"bytes"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// changeValue changes the value that found has written, in the database of a stopped member.
func (m *member) changeValue() *member {
	data, err := os.ReadFile(m.database())
	require.NoError(m.t, err)
	require.Contains(m.t, string(data), "the first value")
	require.NoError(m.t, os.WriteFile(m.database(), bytes.ReplaceAll(data, []byte("the first value"), []byte("the wrong value")), 0o600))
	return m
}

// The Raft log still has the original value, and so do the other members.
func TestAcceptedDataIsTheOnlyData(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a", "b").found()
		all.whole()
		a := all.stopAll()[0].changeValue()
		require.NoError(t, os.WriteFile(a.database()+".accept", nil, 0o600))
		a.start(all).exits(1, "--force-new-cluster")
		a.start(all, "--force-new-cluster", "--election-timeout=500").await("ready to serve")
		all[1:].wipe().start(all)
		all.whole()
		got, err := pb.NewKVClient(all[1].conn()).Range(bounded(t), &pb.RangeRequest{Key: []byte("key"), Serializable: true})
		require.NoError(t, err)
		require.Equal(t, "the wrong value", string(got.GetKvs()[0].GetValue()))
	})
}

func TestEmptyVotersWaitForADamagedReplica(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		all := newMembers(t, "a", "b", "r")
		voters, replica := all[:2].found(), all[2]
		replica.start(voters, "--replica").await("ready to serve")
		all.stopAll()
		replica.changeValue().start(voters.wipe(), "--replica").waits("the database is damaged")
		for _, m := range voters.start(voters) {
			m.waits("has contacted this process")
		}
		require.Empty(t, replica.setAside())
	})
}
