package automember

import (
	"bytes"
	"os"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAMemberWhoseValueChangedWhileStoppedRejoins(t *testing.T) {
	t.Parallel()
	all := newMembers(t, "a", "b", "c").found()
	before, c := all.whole(), all[2]
	c.put("account", "balance=1000")
	all.whole()
	data, err := os.ReadFile(c.stop(syscall.SIGTERM).database())
	require.NoError(t, err)
	changed := bytes.ReplaceAll(data, []byte("balance=1000"), []byte("balance=9000"))
	require.False(t, bytes.Equal(data, changed))
	require.NoError(t, os.WriteFile(c.database(), changed, 0o600))

	c.start(all).await("moved aside")
	require.NotEqual(t, before["c"], all.whole()["c"])
	require.Len(t, c.setAside(), 1)
}
