package etcddir

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir/etcdwal/etcdwaltest"
)

func restoredDir(t *testing.T, separateWAL bool) InPlace {
	t.Helper()
	p := InPlace{Dir: etcdDatabase(t, 3, 3)}
	if separateWAL {
		p.WALDir = t.TempDir()
	}
	restoredLog(t, 3).Write(p.etcdWAL())
	return p
}

func etcdFiles(t *testing.T, p InPlace) [2]string {
	t.Helper()
	database, err := os.ReadFile(filepath.Join(snapDirOf(p.Dir), "db"))
	require.NoError(t, err)
	segment, err := os.ReadFile(filepath.Join(p.etcdWAL(), firstSegment))
	require.NoError(t, err)
	return [2]string{string(database), string(segment)}
}

func TestConvertResumesAfterEachStep(t *testing.T) {
	staging := len(InPlace{}.stageSteps(t.Context(), nil))
	for _, separateWAL := range []bool{false, true} {
		for done := range staging + len(InPlace{}.installSteps()) {
			t.Run(fmt.Sprintf("separate WAL %t, %d steps", separateWAL, done), func(t *testing.T) {
				t.Parallel()
				p := restoredDir(t, separateWAL)
				before := etcdFiles(t, p)
				s, err := openSource(p.Dir, p.etcdWAL())
				require.NoError(t, err)
				for _, step := range append(p.stageSteps(t.Context(), s), p.installSteps()...)[:done] {
					require.NoError(t, step())
				}
				s.close()
				if done < staging {
					require.Equal(t, before, etcdFiles(t, p))
				}
				walFiles, err := filepath.Glob(filepath.Join(p.etcdWAL(), "*.wal"))
				require.NoError(t, err)
				require.NotEmpty(t, walFiles, "etcd would start a new log on this database")

				require.True(t, p.Pending())
				require.NoError(t, p.Convert(t.Context()))
				require.False(t, p.Pending())
				state, log := load(t, p.Dir, p.logDir())
				require.Equal(t, [2]uint64{4, 1}, [2]uint64{state.Index, state.Term}, "the position that package restore uses")
				require.Equal(t, []uint64{1, 2, 3}, log.Snapshot.ConfState.GetVoters())
				require.EqualValues(t, etcdwaltest.ClusterID, log.Metadata.ClusterID)
				require.DirExists(t, p.etcdWAL())
				require.NoFileExists(t, p.retired())
				require.NoFileExists(t, filepath.Join(p.etcdWAL(), firstSegment))
				require.NoDirExists(t, p.stagedData())
				require.NoFileExists(t, p.retired())
			})
		}
	}
}

func TestStagedFilesAreNotUsedAfterEtcdRan(t *testing.T) {
	p := restoredDir(t, false)
	s, err := openSource(p.Dir, p.etcdWAL())
	require.NoError(t, err)
	_, err = s.convert(t.Context(), p.stagedData(), p.stagedLog())
	require.NoError(t, err)
	s.close()
	restoredLog(t, 3).State(2, 3).Write(p.etcdWAL())
	before := etcdFiles(t, p)
	require.False(t, p.Pending())
	require.NoError(t, p.Convert(t.Context()))
	require.Equal(t, before, etcdFiles(t, p))
}
