package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

func TestMain(m *testing.M) { os.Exit(framework.Main(m, programNames("")...)) }

func built(t *testing.T) []command {
	t.Helper()
	programs, err := describe(t.Context(), filepath.Dir(framework.Program(t, "holdfast")), programNames(""))
	require.NoError(t, err)
	return programs
}

func TestFlagReferenceIsCurrent(t *testing.T) {
	root, err := framework.Root()
	require.NoError(t, err)
	page, err := os.ReadFile(filepath.Join(root, "docs", "flags.md"))
	require.NoError(t, err)
	want, err := withReference(string(page), built(t))
	require.NoError(t, err)
	require.Contains(t, want, "| `--nats-url` | `HOLDFAST_NATS_URL` |")
	require.Equal(t, want, string(page), "docs/flags.md is stale: run make docs")
}

func TestManPages(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, writeManPages(dir, built(t)))
	for page, want := range map[string]string{
		"holdfast.1":                  "--initial-cluster",
		"holdfast-status.1":           "--endpoints",
		"holdfast-snapshot-restore.1": "--bump-revision",
		"consensus-node-log-dump.1":   "--data-dir",
		"proxy.1":                     "--drain-delay",
		"watch-hub-health.1":          "--listen-metrics-urls",
		"lease-service-completion.1":  "zsh",
	} {
		text, err := os.ReadFile(filepath.Join(dir, page))
		require.NoError(t, err)
		require.Contains(t, string(text), want, page)
	}
}
