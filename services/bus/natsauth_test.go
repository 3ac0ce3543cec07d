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
	"github.com/holdfastdb/holdfast/services/network/certs"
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

func TestUnauthenticated(t *testing.T) {
	pair, err := certs.SelfSigned(certs.Request{CommonName: "test"})
	require.NoError(t, err)
	cert, key := filepath.Join(t.TempDir(), "crt"), filepath.Join(t.TempDir(), "key")
	require.NoError(t, pair.Write(cert, key))
	load := func(config certs.Config) *certs.Store {
		store, err := certs.Load(config, slog.New(slog.DiscardHandler))
		require.NoError(t, err)
		return store
	}
	for _, c := range []struct {
		config bus.NATSConfig
		want   string
	}{
		{bus.NATSConfig{URL: "nats://a:1, b:2"}, "NATS at a:1,b:2 (no TLS, no credentials)"},
		{bus.NATSConfig{URL: "nats://token@a:1,user:password@b:2"}, "NATS at a:1,b:2 (no TLS)"},
		{bus.NATSConfig{URL: "nats://a:1", NKeyFile: "seed"}, "NATS at a:1 (no TLS)"},
		{bus.NATSConfig{URL: "tls://token@a:1,tls://b:2"}, "NATS at a:1,b:2 (no credentials)"},
		{bus.NATSConfig{URL: "nats://a:1", TLS: load(certs.Config{CAFile: cert})}, "NATS at a:1 (no credentials)"},
		{bus.NATSConfig{URL: "nats://a:1", TLS: load(certs.Config{CertFile: cert, KeyFile: key})}, ""},
		{bus.NATSConfig{URL: "tls://token@a:1"}, ""},
		{bus.NATSConfig{URL: "tls://a:1", CredsFile: "creds"}, ""},
	} {
		require.Equal(t, c.want, c.config.Unauthenticated(), c.config.URL)
	}
}
