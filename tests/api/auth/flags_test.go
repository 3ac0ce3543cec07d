package auth

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

func TestBadTokenSettingsAreRefused(t *testing.T) {
	t.Parallel()
	c := framework.Standalone(t, framework.Options{})
	c.Kill(t, "s1", syscall.SIGTERM)
	c.Wait(t, "s1")
	dir, keys := t.TempDir(), framework.NewCredentials(t)
	missing, empty, garbage := filepath.Join(dir, "missing"), filepath.Join(dir, "empty"), filepath.Join(dir, "garbage")
	require.NoError(t, os.WriteFile(empty, nil, 0o600))
	require.NoError(t, os.WriteFile(garbage, []byte("no key"), 0o600))
	for value, want := range map[string][]string{
		"opaque":                         {"--auth-token", "opaque"},
		"jwt":                            {"--auth-token", "sign-method is missing"},
		"jwt,sign-method=none":           {"--auth-token", `"none" is not supported`},
		"jwt,sign-method=RS256":          {"--auth-token", "priv-key or pub-key"},
		"jwt,sign-method=RS256,priv-key": {"--auth-token", "name=value"},
		"jwt,sign-method=RS256,ttl=soon": {"--auth-token", `ttl "soon"`},
		"jwt,sign-method=RS256,priv-key=" + missing: {missing, "no such file"},
		"jwt,sign-method=HS256,priv-key=" + empty:   {empty, "empty"},
		"jwt,sign-method=RS256,pub-key=" + garbage:  {garbage, "not a public key for RS256"},

		"jwt,sign-method=RS256,priv-key=" + keys.PeerKeyFile:                                     {keys.PeerKeyFile, "not a private key for RS256"},
		"jwt,sign-method=ES512,priv-key=" + keys.PeerKeyFile:                                     {keys.PeerKeyFile, "cannot sign with ES512"},
		"jwt,sign-method=ES256,priv-key=" + keys.PeerKeyFile + ",pub-key=" + keys.ServerCertFile: {keys.ServerCertFile, "does not match"},
	} {
		code, stderr := c.Exits(t, "s1", "--auth-token="+value)
		require.Equal(t, 1, code, stderr)
		for _, text := range want {
			require.Regexp(t, `(?m)^holdfast: .*\Q`+text+`\E`, stderr, value)
		}
	}
}
