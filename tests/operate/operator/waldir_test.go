package operator

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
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

// A playbook restores DATA/member, and leaves the log of the earlier data where it was. The advice is then followed.
func TestRestoreThatLeavesTheOldLog(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		tool string
		// serverLog and restoredLog are the --wal-dir of the server and of the restore, or "".
		serverLog, restoredLog string
		// again means that the earlier data came from a restore too, so that both logs start alike.
		again bool
	}{
		"etcdutl":                         {"etcdutl", "wal", "", false},
		"etcdutl with another --wal-dir":  {"etcdutl", "wal", "other", false},
		"etcdutl over the old files":      {"etcdutl", "", "", false},
		"holdfast":                        {"holdfast", "wal", "", false},
		"holdfast with another --wal-dir": {"holdfast", "wal", "other", false},
		"holdfast for the second time":    {"holdfast", "wal", "other", true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			in := func(path ...string) string { return filepath.Join(dir, filepath.Join(path...)) }
			flags, client := member(t, "m1")
			restore := append([]string{"snapshot", "restore", "saved.db", "--data-dir=new", "--name=m1"}, flags[8:]...)
			flags = append(flags, "--data-dir=data", "--wal-dir="+c.serverLog)
			p := start(t, dir, nil, "holdfast", flags...)
			put(t, client, "k saved")
			etcdctl(t, client, "snapshot", "save", in("saved.db"))
			if c.again {
				stop(t, p)
				require.NoError(t, errors.Join(os.RemoveAll(in("data")), os.RemoveAll(in("wal"))))
				p = start(t, dir, nil, c.tool, append(slices.Clone(restore), "--data-dir=data", "--wal-dir=wal")...)
				require.Zero(t, p.ExitCode(t), p.Output())
				p = start(t, dir, nil, "holdfast", flags...)
			}
			put(t, client, "k later")
			stop(t, p)

			p = start(t, dir, nil, c.tool, append(restore, "--wal-dir="+c.restoredLog)...)
			require.Zero(t, p.ExitCode(t), p.Output())
			oldLog := cmp.Or(c.serverLog, "data/member/log")
			require.NoError(t, os.Rename(in("data/member"), in("old")))
			require.NoError(t, os.Rename(in("new/member"), in("data/member")))
			if c.serverLog == "" {
				require.NoError(t, os.Rename(in("old/log"), in(oldLog)))
			}
			p = start(t, dir, nil, "holdfast", flags...)
			require.Equal(t, 1, p.ExitCode(t), p.Output())
			require.NotContains(t, p.Output(), "etcd was started")
			require.Contains(t, p.Output(), oldLog+" still has the log from before the restore")
			require.Contains(t, p.Output(), "move the files in "+oldLog+" elsewhere")

			require.NoError(t, os.Rename(in(oldLog), in("kept")))
			if c.serverLog != "" {
				restoredLog := c.restoredLog
				if named := regexp.MustCompile(`the files in (\S+) into`).FindStringSubmatch(p.Output()); named != nil {
					restoredLog = named[1]
					p = start(t, dir, nil, "holdfast", flags...) // half of the advice is not enough
					require.Equal(t, 1, p.ExitCode(t), p.Output())
					require.Contains(t, p.Output(), restoredLog)
				}
				require.NoError(t, os.Rename(in(restoredLog), in(oldLog)))
			}
			for range 2 {
				p = start(t, dir, nil, "holdfast", flags...)
				require.Equal(t, 1, countKeys(t, client))
				stop(t, p)
			}
		})
	}
}
