package automember

import (
	"bytes"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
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
	t.Parallel()
	all := newMembers(t, "a", "b").found()
	all.whole()
	a := all.stopAll()[0].changeValue()
	require.NoError(t, os.WriteFile(a.database()+".accept", nil, 0o600))
	a.start(all).exits(1, "--force-new-cluster")
	a.start(all, "--force-new-cluster", "--election-timeout=500").await("ready to serve")
	all[1:].wipe().start(all)
	all.whole()
	output, _ := a.run("ctl", "--endpoints", all[1].client, "get", "key", "--consistency=s")
	require.Contains(t, output, "the wrong value")
}

func TestEmptyVotersWaitForADamagedReplica(t *testing.T) {
	t.Parallel()
	all := newMembers(t, "a", "b", "r")
	voters, replica := all[:2].found(), all[2]
	replica.start(voters, "--replica").await("ready to serve")
	all.stopAll()
	replica.changeValue().start(voters.wipe(), "--replica").waits("the database is damaged")
	for _, m := range voters.start(voters) {
		m.waits("has contacted this process")
	}
	require.Empty(t, replica.setAside())
}
