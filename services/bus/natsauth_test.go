package bus_test

import (
	"encoding/base64"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/nats-io/nkeys"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/bus"
)

func newSeed(t *testing.T, kind nkeys.PrefixByte) string {
	t.Helper()
	pair, err := nkeys.CreatePair(kind)
	require.NoError(t, err)
	seed, err := pair.Seed()
	require.NoError(t, err)
	return string(seed)
}

func TestBadCredentials(t *testing.T) {
	dir := t.TempDir()
	file := func(name, text string) string {
		path := filepath.Join(dir, name)
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		return path
	}
	seed := newSeed(t, nkeys.PrefixByteUser)
	seedFile := file("user.nk", seed)
	otherUser := fmt.Sprintf("-----BEGIN NATS USER JWT-----\ne30.%s.c2ln\n------END NATS USER JWT------\n\n%s\n",
		base64.RawURLEncoding.EncodeToString([]byte(`{"sub":"UOTHER"}`)), seed)
	for want, config := range map[string]bus.NATSConfig{
		"missing.creds: no such file":              {CredsFile: filepath.Join(dir, "missing.creds")},
		"empty.nk: found no valid user seed":       {NKeyFile: file("empty.nk", "")},
		"half.nk: found no valid user seed":        {NKeyFile: file("half.nk", seed[:40])},
		"account.nk: found no valid user seed":     {NKeyFile: file("account.nk", newSeed(t, nkeys.PrefixByteAccount))},
		"user.nk: found no user JWT":               {CredsFile: seedFile},
		"mixed.creds: the JWT and the seed belong": {CredsFile: file("mixed.creds", otherUser)},
		"are both set":                             {CredsFile: seedFile, NKeyFile: seedFile},
		"--nats-url contains credentials":          {URL: "nats://s3cret@127.0.0.1:1", NKeyFile: seedFile},
	} {
		config.Logger = slog.New(slog.DiscardHandler)
		if config.URL == "" {
			config.URL = "nats://127.0.0.1:1"
		}
		_, err := bus.NewNATS(config)
		require.ErrorContains(t, err, want)
		require.True(t, failure.Is(err, failure.Config), "%v", err)
		require.NotContains(t, err.Error(), seed[:20])
		require.NotContains(t, err.Error(), "s3cret")
	}
}
