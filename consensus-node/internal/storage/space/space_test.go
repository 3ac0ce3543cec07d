package space

import (
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
)

const (
	mib = 1 << 20
	tib = 1 << 40
)

// fake is a volume with a database and a log on it.
type fake struct {
	volume                          vfs.Usage
	err                             error
	size, inUse, pending, logUnused int64
	full                            bool
	path                            string
}

func (f *fake) Size() int64      { return f.size }
func (f *fake) SizeInUse() int64 { return f.inUse }
func (f *fake) Pending() int64   { return f.pending }
func (f *fake) DiskFull() bool   { return f.full }
func (f *fake) Path() string     { return f.path }

func (f *fake) monitor() *Monitor {
	return NewMonitor(Config{
		Volume: func() (vfs.Usage, error) { return f.volume, f.err }, Database: f, LogPreallocated: func() int64 { return f.logUnused },
	})
}

func usage(free, total int64) vfs.Usage { return vfs.Usage{FreeBytes: free, TotalBytes: total} }

func check(t *testing.T, m *Monitor) State {
	t.Helper()
	state, err := m.Check()
	require.NoError(t, err)
	return state
}

func TestWhenSpaceIsLow(t *testing.T) {
	for name, tc := range map[string]struct {
		disk fake
		low  bool
	}{
		"100 MB free on a large volume":  {fake{volume: usage(100_000_000, tib)}, false},
		"below the largest reserve":      {fake{volume: usage(63*mib, tib)}, true},
		"a small volume":                 {fake{volume: usage(16*mib, 128*mib)}, false},
		"a small volume, nearly full":    {fake{volume: usage(15*mib, 128*mib)}, true},
		"pending commits":                {fake{volume: usage(20*mib, 128*mib), pending: 5 * mib}, true},
		"beside scattered free pages":    {fake{volume: usage(20*mib, 128*mib), size: 40 * mib, inUse: 30 * mib, pending: 5 * mib}, true},
		"free pages count":               {fake{volume: usage(9*mib, 128*mib), size: 100 * mib}, false},
		"unless they are few":            {fake{volume: usage(15*mib, 128*mib), size: 100 * mib, inUse: 90 * mib}, true},
		"but not for the whole reserve":  {fake{volume: usage(7*mib, 128*mib), size: 100 * mib}, true},
		"a commit finds the volume full": {fake{volume: usage(tib, tib), full: true}, true},
	} {
		state := check(t, tc.disk.monitor())
		require.Equal(t, tc.low, state.Low, name)
		require.Equal(t, tc.low, errors.Is(state.Err(), ErrLow), name)
	}
}

func TestRecoveryNeedsMoreThanTheReserve(t *testing.T) {
	disk := &fake{volume: usage(0, tib), logUnused: 4 * mib}
	m := disk.monitor()
	require.EqualValues(t, 2*mib-logSpareBytes, check(t, m).HeadroomBytes)
	disk.volume.FreeBytes = 79 * mib
	require.True(t, check(t, m).Low)
	disk.volume.FreeBytes, disk.err = 80*mib, errors.New("statfs failed")
	state, err := m.Check()
	require.Error(t, err)
	require.True(t, state.Low)
	disk.err = nil
	require.False(t, check(t, m).Low)
}

func TestHeavyWritesMakeACheckDue(t *testing.T) {
	m := (&fake{volume: usage(100*mib, 128*mib)}).monitor()
	check(t, m)
	m.Wrote(mib - 1)
	require.Empty(t, m.Due())
	m.Wrote(1)
	require.Len(t, m.Due(), 1)
}

// Two copies never claim the same space, and a copy that is under way does not make space low.
func TestCopiesClaimTheirOwnSpace(t *testing.T) {
	const size, margin, reserve = 100 * mib, 16 * mib, 64 * mib
	disk := &fake{volume: usage(size+margin+reserve, tib), path: filepath.Join(t.TempDir(), "db")}
	m := disk.monitor()
	release, err := m.ClaimCopy(size)
	require.NoError(t, err)
	_, err = m.ClaimCopy(1)
	require.Error(t, err)

	partial := disk.path + ".partial"
	require.NoError(t, os.WriteFile(partial, nil, 0o600))
	require.NoError(t, os.Truncate(partial, size))
	disk.volume.FreeBytes -= size
	_, err = m.ClaimCopy(1)
	require.Error(t, err)
	disk.volume.FreeBytes = reserve / 2 // other programs write too
	require.False(t, check(t, m).Low)
	require.NoError(t, os.Remove(partial)) // it was renamed, and the replaced file is still open
	require.False(t, check(t, m).Low)
	disk.volume.FreeBytes--
	require.True(t, check(t, m).Low)

	release()
	disk.volume.FreeBytes = size + margin + reserve
	_, err = m.ClaimCopy(size)
	require.NoError(t, err)
}

func TestABurstIsAdmittedOnlyAsFarAsItFits(t *testing.T) {
	disk := &fake{volume: usage(36*mib, 128*mib), pending: 6 * mib}
	m := disk.monitor()
	check(t, m)
	require.True(t, m.Admits(mib, 6*mib))
	require.False(t, m.Admits(mib+1, 6*mib), "the log's next segment and the pages that commits rewrite would lack space")
	require.False(t, m.Admits(20*mib, 0), "a burst may wait for its commit instead of for apply")
	disk.pending = mib / 2
	require.True(t, m.Admits(20*mib, 0))

	*disk = fake{volume: usage(12*mib, 128*mib), size: 100 * mib}
	require.False(t, check(t, m).Low)
	require.True(t, m.Admits(mib, mib), "commits can use the database's free pages")
}

// The volume's free space already lacks what a running commit has written.
func TestARunningCommitCountsOnce(t *testing.T) {
	disk := &fake{volume: usage(20*mib, 128*mib), pending: 6 * mib, path: filepath.Join(t.TempDir(), "db")}
	require.NoError(t, os.WriteFile(disk.path, nil, 0o600))
	require.NoError(t, os.Truncate(disk.path, 16*mib)) // bbolt grows its file in advance, which takes no space
	require.True(t, check(t, disk.monitor()).Low)

	pages := make([]byte, 4*mib)
	_, _ = rand.Read(pages) // a file system cannot compress them
	require.NoError(t, os.WriteFile(disk.path, pages, 0o600))
	require.False(t, check(t, disk.monitor()).Low)
}

func TestALowMemberDefragmentsAnEmptiedDatabase(t *testing.T) {
	disk := &fake{volume: usage(mib, 128*mib), size: 60 * mib, inUse: 32 << 10, path: filepath.Join(t.TempDir(), "db")}
	m := disk.monitor()
	require.True(t, check(t, m).Low)
	_, err := m.ClaimCopy(disk.inUse)
	require.NoError(t, err)
}

// The member may be needed for the quorum, and it is below its reserve either way.
func TestALowMemberTakesASnapshotThatFits(t *testing.T) {
	disk := &fake{volume: usage(5*mib, 256*mib), size: 32 << 10, inUse: 32 << 10, path: filepath.Join(t.TempDir(), "db")}
	m := disk.monitor()
	require.True(t, check(t, m).Low)
	_, err := m.ClaimSnapshot(3 * mib)
	require.Error(t, err, "too little would be left")
	_, err = m.ClaimSnapshot(2 * mib)
	require.NoError(t, err)
}

func TestLogOnItsOwnVolume(t *testing.T) {
	disk, log := fake{volume: usage(tib, tib)}, usage(tib, tib)
	m := disk.monitor()
	m.cfg.LogVolume = func() (vfs.Usage, error) { return log, nil }
	require.False(t, check(t, m).Low)

	log.FreeBytes = 31 * mib
	state := check(t, m)
	require.ErrorContains(t, state.Err(), "the volume of --wal-dir has 32505856 bytes free")
	require.Less(t, state.HeadroomBytes, log.FreeBytes)
	require.False(t, m.Admits(10*mib, 10*mib))

	log.FreeBytes = 33 * mib
	require.True(t, check(t, m).Low, "recovery needs a margin")
	log.FreeBytes = 41 * mib
	require.False(t, check(t, m).Low)
	disk.volume.FreeBytes = mib
	require.ErrorContains(t, check(t, m).Err(), "the data directory's volume")
}

func TestARefusedSnapshotIsReportedUntilItFits(t *testing.T) {
	f := &fake{volume: usage(100*mib, tib)}
	m := f.monitor()
	refuse := func() {
		_, err := m.ClaimSnapshot(50 * mib)
		require.Error(t, err)
		state := check(t, m)
		require.Equal(t, Shortage{SnapshotBytes: 50 * mib, FreeBytes: 100 * mib, NeededBytes: 130 * mib}, state.Shortage)
		require.ErrorIs(t, state.Err(), ErrLow)
		require.False(t, state.Low, "the member still accepts entries")
	}
	refuse()
	m.ForgetSnapshot()
	require.NoError(t, check(t, m).Err())

	refuse()
	f.volume.FreeBytes = 130*mib - 1
	require.Error(t, check(t, m).Err())
	f.volume.FreeBytes++
	require.NoError(t, check(t, m).Err())
	_, err := m.ClaimSnapshot(50 * mib)
	require.NoError(t, err)
}

func TestACopyOutgrowsItsClaimOnlyUpToTheReserve(t *testing.T) {
	const reserve = 64 * mib
	disk := &fake{volume: usage(2*reserve, tib), path: filepath.Join(t.TempDir(), "db")}
	m := disk.monitor()
	release, err := m.ClaimCopy(mib)
	require.NoError(t, err)
	defer release()
	disk.volume.FreeBytes = reserve + mib
	require.NoError(t, m.CheckCopy(reserve-mib, mib))
	require.ErrorIs(t, m.CheckCopy(reserve-mib, mib+1), ErrCopyOutgrown)
}
