package snapshot

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

func inPlace(dir string) []string {
	return []string{"migrate", "data-dir", "--from", dir, "--in-place"}
}

// refusesToStart runs a server on dir, which must exit with the message.
func refusesToStart(t *testing.T, program, dir, message string, flags ...string) {
	t.Helper()
	flags = append(flags, "--data-dir", dir, "--listen-peer-urls=unix://peer:0",
		"--listen-client-urls=unix://client:0", "--advertise-client-urls=unix://client:0")
	r := run(t, t.TempDir(), program, flags...)
	require.Positive(t, r.code, r.stderr)
	require.Contains(t, r.stderr, message)
}

const placeholder = "holdfast-data-do-not-start-etcd.wal"

// refusedInPlace checks that the conversion fails with the message, and changes nothing.
func refusedInPlace(t *testing.T, dir, message string) {
	t.Helper()
	before := contents(t, dir)
	r := run(t, t.TempDir(), "holdfast", inPlace(dir)...)
	require.Equal(t, 1, r.code, r.stderr)
	require.Contains(t, r.stderr, message)
	require.Equal(t, before, contents(t, dir))
}

func TestInPlaceConvertsThreeMembersToOneCluster(t *testing.T) {
	t.Parallel()
	c := framework.EtcdCluster(t, framework.Options{Args: walOnly})
	write(t, c, true)
	alarmed(t, c)
	want := stateOf(t, c, c.Endpoints()[0]).withLeases(t, c, false)
	ids := identityOf(t, c)
	refusedInPlace(t, filepath.Join(c.Data, "s1"), "in use by a running member")
	for _, name := range c.Processes() {
		c.Kill(t, name, os.Interrupt)
		c.Wait(t, name)
	}
	for _, name := range c.Processes() {
		dir := filepath.Join(c.Data, name)
		refusesToStart(t, "holdfast", dir, strings.Join(inPlace(dir), " "))
		must(t, "holdfast", inPlace(dir)...)
		converted := fingerprint(t, dir)
		must(t, "holdfast", inPlace(dir)...)
		require.Equal(t, converted, fingerprint(t, dir))
		use(t, c, name, "holdfast", dir)
	}
	refusesToStart(t, "etcd", filepath.Join(c.Data, "s1"), placeholder)
	c.StartAll(t, c.Processes()...)
	same(t, want, c, true)
	require.Equal(t, ids, identityOf(t, c))
	writable(t, c, want)

	// kubeadm upgrade starts etcd if its configuration still names that image, and then restores the manifest.
	want = stateOf(t, c, c.ClientURL("s2"))
	kill(t, c, "s2")
	refusesToStart(t, "etcd", filepath.Join(c.Data, "s2"), placeholder)
	c.Start(t, "s2")
	require.Equal(t, want, stateOf(t, c, c.ClientURL("s2")))
}

// Each round kills the command once it has created a path, finishes the conversion, and undoes it as the manual says.
// A kill can come late, so package etcddir also tests the exact state after each step.
func TestInPlaceSurvivesKillsAndCanBeUndone(t *testing.T) {
	t.Parallel()
	c := framework.Etcd(t, framework.Options{Args: walOnly})
	write(t, c, true)
	want := stateOf(t, c, c.Endpoints()[0])
	kill(t, c, "s1")
	dir := filepath.Join(c.Data, "s1")
	member := filepath.Join(dir, "member")
	original := fingerprint(t, member)
	exists := func(path string) bool {
		_, err := os.Stat(filepath.Join(dir, path))
		return err == nil
	}
	use(t, c, "s1", "holdfast", dir)
	const half = "member.converting/member.restoring"
	steps := []string{half, half + "/snap/db.replayed", half + "/log", "member.converting/member", "member/log"}
	for _, path := range steps {
		cmd := exec.CommandContext(bounded(t), framework.Program(t, "holdfast"), inPlace(dir)...)
		require.NoError(t, cmd.Start())
		require.Eventually(t, func() bool { return exists(path) || exists("member/log") }, timeout, 50*time.Microsecond)
		require.NoError(t, cmd.Process.Kill())
		t.Logf("at %s: %v, swapped: %t", path, cmd.Wait(), exists("member/log"))
		if exists("member/log") {
			refusesToStart(t, "etcd", dir, placeholder)
		} else {
			refusesToStart(t, "holdfast", dir, "--in-place")
		}

		must(t, "holdfast", inPlace(dir)...)
		c.Start(t, "s1")
		require.Equal(t, want, stateOf(t, c, c.Endpoints()[0]))
		kill(t, c, "s1")
		require.NoError(t, os.RemoveAll(member))
		require.NoError(t, os.Rename(filepath.Join(dir, "etcd-original", "member"), member))
		require.Equal(t, original, fingerprint(t, member))
	}
	use(t, c, "s1", "etcd", dir)
	c.Start(t, "s1")
	require.Equal(t, want, stateOf(t, c, c.Endpoints()[0]))
}

func TestEtcdRefusesARestoredDirectory(t *testing.T) {
	t.Parallel()
	file := save(t, framework.Standalone(t, framework.Options{}).Endpoints()[0])
	for _, flags := range [][]string{nil, {"--wal-dir", t.TempDir()}} {
		dir := t.TempDir()
		must(t, "holdfast", append([]string{"snapshot", "restore", file, "--data-dir", dir}, flags...)...)
		refusesToStart(t, "etcd", dir, placeholder, flags...)
	}
}
