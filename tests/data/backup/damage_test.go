package backup

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

func segments(t *testing.T, bucket string) []string {
	t.Helper()
	return ok(filepath.Glob(filepath.Join(bucket, "segments", "*", "*.seg")))(t)
}

func snapshots(t *testing.T, bucket string) []string {
	t.Helper()
	return ok(filepath.Glob(filepath.Join(bucket, "snapshots", "*.snap")))(t)
}

// segmentOf returns the segment that holds a revision, by the header layout in segment/FORMAT.md.
func segmentOf(t *testing.T, bucket string, revision uint64) string {
	t.Helper()
	const lastRevisionOffset = 56
	all := segments(t, bucket)
	return all[slices.IndexFunc(all, func(path string) bool {
		return binary.BigEndian.Uint64(ok(os.ReadFile(path))(t)[lastRevisionOffset:]) >= revision
	})]
}

func flipBit(path string) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	data[len(data)/2] ^= 1
	return os.WriteFile(path, data, 0o600)
}

func TestDamageIsNamed(t *testing.T) {
	t.Parallel()
	c, intact := framework.Standalone(t, framework.Options{}), t.TempDir()
	client := c.Client(t)
	backup := startBackup(t, c, intact)
	states := map[int64]state{}
	for range 4 { // revisions 2 to 5, in a segment each
		backup.catchUp(t)
		states[put(t, client, "k", fmt.Sprint(len(states)))] = liveState(t, client)
	}
	backup.stop(t)
	copyOf := func(t *testing.T) string {
		bucket := t.TempDir()
		require.NoError(t, os.CopyFS(bucket, os.DirFS(intact)))
		return bucket
	}

	for name, harm := range map[string]func(path string) error{
		"missing": os.Remove, "damaged: its SHA-256": flipBit,
		"damaged": func(path string) error { return os.Truncate(path, 0) },
		"damaged: it holds segment": func(path string) error {
			return os.WriteFile(path, ok(os.ReadFile(segmentOf(t, intact, 3)))(t), 0o600)
		},
	} {
		t.Run(name, func(t *testing.T) {
			bucket := copyOf(t)
			path := segmentOf(t, bucket, 4)
			require.NoError(t, harm(path))
			want := strings.TrimPrefix(path, bucket+"/") + " is " + name + ".*; the last revision that can be restored before it is 3\n"
			require.Regexp(t, want, fails(t, "verify", "--from", bucket))
			require.Regexp(t, want, fails(t, "restore", "--from", bucket, "--output", filepath.Join(t.TempDir(), "db")))
			require.Equal(t, states[3], fileState(t, restore(t, bucket, atRevision(3))))
			if name == "missing" {
				require.Regexp(t, want, list(t, bucket)[0].Problem+"\n")
				require.Contains(t, fails(t, "list", "--from", bucket), "is missing")
			}
		})
	}
	t.Run("the backup continues after a damaged end", func(t *testing.T) {
		bucket := copyOf(t)
		require.NoError(t, flipBit(slices.Max(segments(t, bucket))))
		startBackup(t, c, bucket, "--takeover-timeout=200ms").stop(t)
		ranges := list(t, bucket)
		require.Len(t, ranges, 2)
		require.Contains(t, ranges[0].Problem, "is damaged")
		require.Equal(t, "damaged", ranges[1].Reason)
		require.Equal(t, states[5], fileState(t, restore(t, bucket)))
	})
	t.Run("an earlier snapshot replaces a damaged one", func(t *testing.T) {
		bucket := copyOf(t)
		backup := startBackup(t, c, bucket, "--snapshot-interval=100ms")
		backup.snapshot(t)
		backup.stop(t)
		require.Regexp(t, `, [1-9]\d* later snapshots match`, succeeds(t, "verify", "--from", bucket))
		later := snapshots(t, bucket)[1:]
		for _, path := range later {
			require.NoError(t, flipBit(path))
		}
		require.Equal(t, states[5], fileState(t, restore(t, bucket)))
		require.Contains(t, fails(t, "verify", "--from", bucket), filepath.Base(later[0])+" is damaged")
	})
	t.Run("a snapshot of other data has another hash", func(t *testing.T) {
		bucket, foreign, other := copyOf(t), t.TempDir(), framework.Standalone(t, framework.Options{})
		put(t, other.Client(t), "k", "other")
		startBackup(t, other, foreign).stop(t)
		path := snapshots(t, foreign)[0]
		require.NoError(t, os.Rename(path, filepath.Join(bucket, "snapshots", filepath.Base(path))))
		require.Regexp(t, filepath.Base(path)+` has the hash \w+, but replaying from revision 1 to 2 gives`, fails(t, "verify", "--from", bucket))
	})
}
