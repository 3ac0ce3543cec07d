package etcddir

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// stoppedMember returns a directory of etcd with one write that is only in its WAL.
func stoppedMember(t *testing.T) string {
	t.Helper()
	dir := etcdDatabase(t, 1, 1)
	restoredLog(t, 1).State(2, 1).Entry(2, 2, put(0)).Write(walDirOf(dir))
	return dir
}

func namesIn(t *testing.T, dir string) (names []string) {
	t.Helper()
	require.NoError(t, forEachFile(dir, func(name string) error {
		names = append(names, name)
		return nil
	}))
	return names
}

func TestReplaceResumesAfterEachStep(t *testing.T) {
	steps := len(new(replacement).steps(t.Context()))
	for done := range steps + 1 {
		t.Run(fmt.Sprint(done, " steps"), func(t *testing.T) {
			dir := stoppedMember(t)
			before := etcdFiles(t, InPlace{Dir: dir})
			s, err := openSource(dir, walDirOf(dir))
			require.NoError(t, err)
			for _, step := range (&replacement{dir: dir, source: s}).steps(t.Context())[:done] {
				require.NoError(t, step())
			}
			s.close()

			var want error
			if swapped := done >= steps-1; swapped {
				want = ErrConverted
				require.Equal(t, []string{"holdfast-data-do-not-start-etcd.wal"}, namesIn(t, walDirOf(dir)))
			} else {
				require.Equal(t, before, etcdFiles(t, InPlace{Dir: dir}))
				require.NoDirExists(t, logDirOf(dir))
			}
			_, err = Replace(t.Context(), dir, false)
			require.ErrorIs(t, err, want)

			state, _ := load(t, dir, logDirOf(dir))
			require.EqualValues(t, 2, state.KV.Revision())
			require.Equal(t, before, etcdFiles(t, InPlace{Dir: OriginalOf(dir)}))
			require.Equal(t, []string{"etcd-original", "member"}, namesIn(t, dir))
			require.True(t, InPlace{Dir: dir}.Converted(), "a member without --data-dir finds NAME.etcd by this")
		})
	}
}

func TestReplaceKeepsWritesMadeAfterAnInterruptedRun(t *testing.T) {
	r := &replacement{dir: stoppedMember(t)}
	var err error
	r.source, err = openSource(r.dir, walDirOf(r.dir))
	require.NoError(t, err)
	require.NoError(t, r.build(t.Context()))
	r.source.close()
	restoredLog(t, 1).State(2, 1).Entry(2, 2, put(0)).Entry(3, 2, put(0)).Write(walDirOf(r.dir))

	_, err = Replace(t.Context(), r.dir, false)
	require.NoError(t, err)
	state, _ := load(t, r.dir, logDirOf(r.dir))
	require.EqualValues(t, 3, state.KV.Revision())
}

func TestReplaceRefusesWithoutAChange(t *testing.T) {
	for want, prepare := range map[string]func(dir string, cancel func()){
		"context canceled":      func(_ string, cancel func()) { cancel() },
		"entry 2 is in neither": func(dir string, _ func()) { restoredLog(t, 1).Entry(3, 2, nil).Write(walDirOf(dir)) },
		"from an earlier conversion": func(dir string, _ func()) {
			require.NoError(t, os.MkdirAll(memberDirOf(OriginalOf(dir)), 0o700))
		},
		"is a symbolic link": func(dir string, _ func()) {
			elsewhere := filepath.Join(t.TempDir(), "wal")
			require.NoError(t, os.Rename(walDirOf(dir), elsewhere))
			require.NoError(t, os.Symlink(elsewhere, walDirOf(dir)))
		},
		"in use by another process": func(dir string, _ func()) {
			lock, err := lockDir(dir)
			require.NoError(t, err)
			t.Cleanup(func() { lock.Close() })
		},
	} {
		dir := stoppedMember(t)
		ctx, cancel := context.WithCancel(t.Context())
		prepare(dir, cancel)
		files := etcdFiles(t, InPlace{Dir: dir})
		names := namesIn(t, dir)
		_, err := Replace(ctx, dir, false)
		cancel()
		require.ErrorContains(t, err, want)
		require.Equal(t, files, etcdFiles(t, InPlace{Dir: dir}), want)
		require.Equal(t, names, namesIn(t, dir), want)
	}
}
