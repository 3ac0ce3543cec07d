package undo

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

func TestAnUndoFromABackupKeepsASecondDeletion(t *testing.T) {
	onBoth(t, framework.Options{}, func(t *testing.T, c *framework.Cluster) {
		s := newStore(t, c)
		bucket := t.TempDir()
		from := s.with("--from", bucket, "--yes")
		deleteAgain := func(key string) int64 {
			s.put(key, "new")
			return s.deletePrefix(key)
		}
		var deleted int64
		s.backUp(bucket, func() {
			s.fill("/app/", 3, 1)
			deleted = s.deletePrefix("/app/")
			deleteAgain("/app/0000")
			s.put("/other", "1")
		})
		s.compact(s.revision())
		deleteAgain("/app/0001")
		require.Regexp(t, `skip +/app/0000 .*\n +skip +/app/0001 .*\n +restore +/app/0002`,
			from.run(skipped, "undo", deleted, "--dry-run"))

		s.compact(deleteAgain("/app/0002"))
		s.backUp(bucket, func() {})
		require.Regexp(t, fmt.Sprintf("deleted the keys again.* --since %d ", deleted-1), from.run(failed, "undo", deleted))
		require.Equal(t, map[string]string{"/other": "1"}, s.contents())
		from.run(success, "undo", "--prefix=/app/", "--since", deleted-1)
		require.Len(t, s.contents(), 4)
	})
}

func TestAnUndoUnpacksASnapshotAtMostTwice(t *testing.T) {
	for name, mistake := range map[string]func(store){
		"put":      func(s store) { s.put("/app/0001", "wrong") },
		"deletion": func(s store) { s.deletePrefix("/app/") },
	} {
		sim.Run(t, name, func(t *testing.T) {
			s, bucket := standalone(t), t.TempDir()
			s.fill("/app/", 3, 1)
			s.backUp(bucket, func() {
				s.put("/app/0001", "right")
				mistake(s)
				s.put("/other", "1")
				s.put("/other", "2")
			})
			check := func() {
				output := s.with("--from", bucket).run(success, "undo", "last", "--prefix=/app/", "--dry-run")
				require.Regexp(t, "(revert|restore) +/app/0001", output)
				require.Contains(t, []int{1, 2}, strings.Count(output, "reading the snapshot"), output)
			}
			check()
			s.compact(s.revision())
			check()
		})
	}
}
