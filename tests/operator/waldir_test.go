package operator

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/framework"
)

func TestWALDirectoryStopsEtcd(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"new member", "empty directory", "TLS", "wal-dir"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			flags, client := member(t, "m1")
			flags = append(flags, "--data-dir", dir)
			wal := filepath.Join(dir, "member", "wal")
			switch kind {
			case "empty directory":
				require.NoError(t, os.MkdirAll(wal, 0o700))
			case "TLS": // on data of an earlier release
				earlier := start(t, dir, nil, "holdfast", flags...)
				put(t, client, "k")
				stop(t, earlier)
				require.NoError(t, os.RemoveAll(wal))
				secure := strings.Replace(client, "http:", "https:", 1)
				flags = append(flags, "--auto-tls", "--listen-client-urls", secure+","+client, "--advertise-client-urls", secure)
			case "wal-dir":
				wal = t.TempDir()
				flags = append(flags, "--wal-dir", wal)
			}
			p := start(t, dir, nil, "holdfast", flags...)
			put(t, client, "k")
			stop(t, p)
			require.DirExists(t, wal)

			etcd := start(t, dir, nil, "etcd", flags...)
			require.NotZero(t, etcd.ExitCode(t))
			require.Contains(t, etcd.Output(), "holdfast-data-do-not-start-etcd.wal")

			p = start(t, dir, nil, "holdfast", flags...)
			require.Equal(t, 1, countKeys(t, client))
			require.NotContains(t, p.Output(), "etcd was started")
		})
	}
}

func TestRestoreCreatesTheWALDirectory(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	etcdctl(t, framework.Standalone(t, framework.Options{}).Endpoints()[0], "snapshot", "save", filepath.Join(dir, "saved.db"))
	p := start(t, dir, nil, "holdfast", "snapshot", "restore", "saved.db", "--data-dir=data", "--name=m1",
		"--initial-advertise-peer-urls=http://127.0.0.1:1", "--initial-cluster=m1=http://127.0.0.1:1")
	require.Zero(t, p.ExitCode(t), p.Output())
	require.DirExists(t, filepath.Join(dir, "data", "member", "wal"))
}
