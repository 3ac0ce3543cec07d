package calls

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

func TestCallersShareNoFrameWhileAuthIsEnabled(t *testing.T) {
	const disabled, enabled = 2, 3 // auth versions
	compresses := func(c *requestCompressor, version uint64, token string) bool {
		call := &consensusv1.Call{
			Method: consensusv1.Method_METHOD_PUT, Request: bytes.Repeat([]byte("value"), 100),
			MinAuthVersion: version, Credentials: &consensusv1.Credentials{Token: []byte(token)},
		}
		require.NoError(t, c.compress(&consensusv1.CallBatch{Calls: []*consensusv1.Call{call}}))
		return call.GetRequestBytes() > 0
	}
	c := &requestCompressor{}
	require.True(t, compresses(c, enabled, "alice"))
	require.False(t, compresses(c, enabled, "bob"))
	require.True(t, compresses(c, enabled, "alice"))
	require.True(t, compresses(c, disabled, "bob"))
	require.True(t, compresses(c, disabled, "alice"))
	require.False(t, compresses(c, enabled, "alice"), "the frame has a value of bob")
}
