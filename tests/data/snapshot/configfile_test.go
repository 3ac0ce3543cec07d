package snapshot

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

func TestRestoreTakesAMembersConfigFile(t *testing.T) {
	t.Parallel()
	source := framework.Standalone(t, framework.Options{})
	_, err := source.Client(t).Put(bounded(t), "key", "saved")
	require.NoError(t, err)
	saved := save(t, source.Endpoints()[0])
	restore := func(t *testing.T, dir, config string, flags ...string) result {
		require.NoError(t, os.WriteFile(filepath.Join(dir, "member.yml"), []byte(config), 0o600))
		args := append([]string{"snapshot", "restore", saved, "--config-file", "member.yml"}, flags...)
		return run(t, dir, "holdfast", args...)
	}

	c := framework.StandaloneCluster(t, framework.Options{Before: func(_ testing.TB, _ string, flags []string) {
		config := "auto-defrag: true\nclient-transport-security:\n  auto-tls: true\n"
		for _, key := range []string{
			"name", "data-dir", "initial-cluster", "initial-cluster-token", "initial-advertise-peer-urls",
		} {
			config += fmt.Sprintf("%s: %q\n", key, flag(flags, "--"+key))
		}
		r := restore(t, t.TempDir(), config)
		require.Zero(t, r.code, r.stderr)
	}})
	got, err := c.Client(t).Get(bounded(t), "key")
	require.NoError(t, err)
	require.Equal(t, "saved", string(got.Kvs[0].GetValue()))

	dir := t.TempDir()
	r := restore(t, dir, "name: alone\ndata-dir: old\nwal-dir: log\n", "--data-dir=new")
	require.Zero(t, r.code, r.stderr)
	require.ElementsMatch(t, []string{"member.yml", "new", "log"}, namesIn(t, dir), "a flag overrides the file")

	for config, want := range map[string]string{
		"nick: m1":                  "unknown key nick",
		"quota-backend-bytes: 1000": "quota",
		"discovery-srv: a.test":     "does not list the members",
		"discovery-endpoints: a:1":  "does not list the members",
	} {
		dir := t.TempDir()
		r := restore(t, dir, config)
		require.Equal(t, 1, r.code, config)
		require.Contains(t, r.stderr, want)
		require.Equal(t, []string{"member.yml"}, namesIn(t, dir))
	}
}

func namesIn(t *testing.T, dir string) (names []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	for _, entry := range entries {
		names = append(names, entry.Name())
	}
	return names
}
