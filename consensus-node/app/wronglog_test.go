package app

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/wal"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/process/command"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// restoreAndExport gives a member's database to both commands, and returns the restored directory and their errors.
func restoreAndExport(t *testing.T, from *Config, flags ...string) (dir string, errs []error) {
	t.Helper()
	dir = t.TempDir()
	for _, args := range [][]string{
		{"snapshot", "restore", "--name=n1", "--initial-cluster=n1=http://localhost:2380", "--data-dir", dir},
		{"snapshot", "export", "--output", filepath.Join(t.TempDir(), "exported.db")},
	} {
		args = append(append(args, from.dir().DatabasePath(), "--skip-hash-check"), flags...)
		errs = append(errs, Main(t.Context(), config.Source{Args: args}, io.Discard, io.Discard))
	}
	return dir, errs
}

// runWrites starts a member, writes the key "k" n times, and stops it.
func runWrites(t *testing.T, cfg *Config, n int) {
	t.Helper()
	node := runNode(t, cfg)
	require.Eventually(t, func() bool { return node.machine.State().Generation() != 0 }, time.Minute, time.Millisecond)
	for range n {
		require.Zero(t, newCaller(t, node.direct).put("k", 1).GetCode())
	}
	node.stop()
	time.Sleep(time.Second) // generations are numbered by the clock
}

func TestTheLogOfAnotherGenerationIsRefused(t *testing.T) {
	restored := func(t *testing.T, from *Config) *Config {
		dir, errs := restoreAndExport(t, from)
		require.Equal(t, []error{nil, nil}, errs)
		return testConfig(t, dir)
	}
	for name, successor := range map[string]func(t *testing.T, old *Config) *Config{
		"restored": func(t *testing.T, old *Config) *Config {
			runWrites(t, old, 20)
			return restored(t, old)
		},
		"restored, and ahead of the old log": func(t *testing.T, old *Config) *Config {
			runWrites(t, old, 1)
			return restored(t, old)
		},
		"started empty": func(t *testing.T, old *Config) *Config {
			runWrites(t, old, 20)
			return testConfig(t, t.TempDir())
		},
		"another copy was forced": func(t *testing.T, old *Config) *Config {
			runWrites(t, old, 1)
			other := testConfig(t, t.TempDir(), "--force-new-cluster", "--bump-revision=10")
			require.NoError(t, os.CopyFS(other.DataDir, os.DirFS(old.DataDir)))
			runWrites(t, testConfig(t, old.DataDir, "--force-new-cluster", "--bump-revision=10"), 20)
			return other
		},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Simulate(t, func(t *testing.T) {
				old := testConfig(t, t.TempDir())
				cfg := successor(t, old)
				runWrites(t, cfg, 5)
				ownLog := filepath.Join(t.TempDir(), "log")
				require.NoError(t, os.Rename(cfg.dir().LogDir(), ownLog))

				_, errs := restoreAndExport(t, cfg, "--from-wal-dir", old.dir().LogDir())
				for _, force := range []string{"--force-new-cluster=false", "--force-new-cluster"} {
					_, err := Open(testConfig(t, cfg.DataDir, force, "--wal-dir", old.dir().LogDir()), discarding())
					errs = append(errs, err)
				}
				for _, err := range errs {
					require.ErrorContains(t, err, "the log does not belong to the database")
					require.ErrorContains(t, err, "wal-dir to the log that this database last ran with")
				}

				// Its own log is accepted, also once it spans a force.
				for _, force := range []string{"false", "true", "false", "true"} {
					runWrites(t, testConfig(t, cfg.DataDir, "--force-new-cluster="+force, "--wal-dir", ownLog), 1)
					_, errs = restoreAndExport(t, cfg, "--from-wal-dir", ownLog)
					require.Equal(t, []error{nil, nil}, errs)
				}
				runWrites(t, old, 1)
			})
		})
	}
}

func TestADamagedLogGivesAPartialRestore(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		cfg := testConfig(t, t.TempDir(), "--backend-batch-interval=1h")
		node := runNode(t, cfg)
		require.NoError(t, node.disk.Store.Flush(t.Context()))
		for range 20 {
			require.Zero(t, newCaller(t, node.direct).put("k", 1).GetCode())
		}
		killed := testConfig(t, t.TempDir())
		require.NoError(t, os.CopyFS(killed.DataDir, os.DirFS(cfg.DataDir)))
		node.stop()
		var entries []wal.Record
		var end wal.Record
		require.NoError(t, wal.Dump(vfs.OS{}, killed.dir().LogDir(), func(r wal.Record) error {
			end = r
			if r.Kind == wal.RecordEntry {
				entries = append(entries, r)
			}
			return nil
		}))
		damage := func(at wal.Record) {
			path := filepath.Join(killed.dir().LogDir(), filepath.Base(at.File))
			data, err := os.ReadFile(path)
			require.NoError(t, err)
			data[at.Offset+1] ^= 0xff
			require.NoError(t, os.WriteFile(path, data, 0o600))
		}

		damage(end)
		_, errs := restoreAndExport(t, killed)
		require.Equal(t, []error{nil, nil}, errs, "a torn tail was never acknowledged")

		damage(entries[len(entries)-15])
		dir, errs := restoreAndExport(t, killed)
		writes, _ := readKey(t, runNode(t, testConfig(t, dir)))
		require.Less(t, writes, int64(20))
		for _, err := range errs {
			var exit command.ExitError
			require.ErrorAs(t, err, &exit)
			require.Equal(t, 4, exit.Code)
			require.ErrorContains(t, err, fmt.Sprintf("lacks the writes after revision %d,", writes+1))
		}
	})
}

func TestAForceOnADamagedDatabaseNamesTheNextStep(t *testing.T) {
	for name, damage := range map[string]func(t *testing.T, path string){
		"changed values": func(t *testing.T, path string) {
			data, err := os.ReadFile(path)
			require.NoError(t, err)
			data = bytes.ReplaceAll(data, []byte("\x0a\x01k\x10"), []byte("\x0a\x01j\x10"))
			require.NoError(t, os.WriteFile(path, data, 0o600))
		},
		"truncated": func(t *testing.T, path string) { require.NoError(t, os.Truncate(path, 16<<10)) },
		"no buckets": func(t *testing.T, path string) {
			require.NoError(t, os.Remove(path))
			db, err := bbolt.Open(path, 0o600, nil)
			require.NoError(t, err)
			require.NoError(t, db.Close())
		},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Simulate(t, func(t *testing.T) {
				copies := liveCopies(t)
				copyFile(t, copies[2], copies[0], secondSegment)
				for _, cfg := range copies[1:] { // with an intact and a torn log
					damage(t, cfg.dir().DatabasePath())
					cfg.ForceNewCluster = true
					_, forced := Open(cfg, discarding())
					_, errs := restoreAndExport(t, cfg)
					for _, err := range append(errs, forced) {
						require.ErrorContains(t, err, "copy it again from a stopped member or a volume snapshot")
					}
				}
			})
		})
	}
}
