package flags

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestConfigFileFromAnOlderSetUp(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.start(s.asFile(s.urls(), `
name: no
data-dir: 3.10
wal-dir: raft
listen-client-http-urls: http://`+s.host+`:12381
log-level: INFO
log-outputs: [stdout]
enable-v2: false
debug: false
experimental-initial-corrupt-check: true
experimental-watch-progress-notify-interval: 5000000000
`))
	s.awaitReady()
	s.stop()
	for _, part := range []string{
		`"name":"no"`, `"log-level":"info"`, `"watch-progress-notify-interval":"5s"`, `"feature-gates":"InitialCorruptCheck=true"`,
		"key enable-v2 in c.yml is ignored", "key debug in c.yml is ignored", "key experimental-initial-corrupt-check in c.yml is deprecated",
	} {
		require.Contains(t, s.read("stdout"), part)
	}
	require.Empty(t, s.read("stderr"))
	require.FileExists(t, filepath.Join(s.dir, "3.10", "member", "snap", "db"))
	segments, err := filepath.Glob(filepath.Join(s.dir, "raft", "*.log"))
	require.NoError(t, err)
	require.NotEmpty(t, segments)
}

func TestConflictsAreReportedTogether(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	out := s.refusal("holdfast", s.asFile(s.urls(), "election-timeout: 1\nauto-compaction-retention: soon\ndiscovery-token: t\nkey-file: k\n"))
	for _, flag := range []string{"--election-timeout", "--auto-compaction-retention", "--discovery-token", "--key-file"} {
		require.Contains(t, out, flag)
	}
}
