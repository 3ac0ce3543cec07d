package store

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
)

// Defaults for Options. The map size matches etcd's on Linux. The commit interval is longer than etcd's 100
// ms: requests do not wait for commits, because the log holds the same changes, and each commit costs two
// syncs that delay log syncs, plus a CPU burst proportional to its size. Under normal load only the interval
// triggers commits, which keeps the nodes committing at different times (see SetCommitSlot).
//
// A commit writes about ten pages however little has changed, so a few small changes wait for QuietInterval.
// At quietBytes those pages are 4% of a commit, so a higher limit would only cost memory.
const (
	DefaultMapBytes        = 10 << 30
	DefaultCommitInterval  = 250 * time.Millisecond
	QuietInterval          = 5 * time.Second
	DefaultQuietOps        = 1024
	quietBytes             = 1 << 20
	DefaultCommitOps       = 20_000
	DefaultCommitBytes     = 8 << 20
	DefaultMaxPendingBytes = 64 << 20
	DefaultLargeBytes      = 64 << 20
	DefaultLockTimeout     = time.Second
)

// Options configures a Store. A zero field selects its default.
type Options struct {
	// MapBytes is the minimum mmap size. The map never moves, so the file cannot outgrow it while
	// open. Open raises it to at least 64 KiB and twice the file's size.
	MapBytes int
	// CommitInterval is the longest a change waits for a commit to start. Timed commits start at
	// wall-clock multiples of it, plus the offset set by SetCommitSlot. If it is zero, changes wait for up to
	// QuietInterval while they are small and fewer than QuietOps.
	CommitInterval time.Duration
	QuietOps       int
	// CommitOps and CommitBytes are the pending amounts that trigger an early commit.
	CommitOps   int
	CommitBytes int
	// MaxPendingBytes is the amount of uncommitted data at which Apply blocks. One batch may exceed
	// it.
	MaxPendingBytes int
	// LockTimeout is how long Open waits for the file lock before returning ErrInUse.
	LockTimeout time.Duration
	// LargeBytes is the size from which a database is opened as the package comment describes under Startup.
	LargeBytes int64
	// Compress compresses new values, and all values in a defragmentation, once the feature level allows it.
	// Without it, a defragmentation expands all values.
	Compress bool
	// ExpandedBytesMax, if positive, is the quota: a defragmentation must not enlarge the database beyond it.
	ExpandedBytesMax int64
	// CheckCopy, if set, is called before the copy of a defragmentation, which has the given size, grows by up
	// to more bytes. An error ends the defragmentation.
	CheckCopy func(size, more int64) error
	// NoSync disables fsync. Durable then guarantees nothing.
	NoSync bool
	// Mlock locks the file's pages in memory.
	Mlock bool
	// Pins, if set, is checked before an open Store creates, renames or removes a file.
	Pins *vfs.Pins

	// CheckRows, if set, is run by DBSnapshot.Verify and Defragment.
	CheckRows RowCheck

	// OnDurable is called after each commit, Install and Defragment, in order, with the new Durable
	// index. It may call Reader. It must not block or call Apply, Flush, DBSnapshot, Install or Close.
	OnDurable func(index uint64)
	// ObserveCommit and ObserveDefragment, if set, receive the duration of each commit and each
	// successful Defragment. ObserveSnapshot receives how long each DBSnapshot was open. None may block.
	ObserveCommit     func(CommitTimes)
	ObserveDefragment func(time.Duration)
	ObserveSnapshot   func(time.Duration)
	// OnFailure is called at most once, with the Store's fatal error, on the goroutine that hit it.
	OnFailure func(error)
	// OnEdited, if set, is called if a tool has changed the content, before a new checksum covers that. An error fails Open.
	OnEdited func() error
	// OnDamage is called each time damage is found; see Store.Damage. It must not block.
	OnDamage func()
	// Logger logs slow and failed commits. Nil disables logging.
	Logger *slog.Logger
}

func (o Options) withDefaults() Options {
	positive := func(v *int, def int) {
		if *v <= 0 {
			*v = def
		}
	}
	positive(&o.MapBytes, DefaultMapBytes)
	positive(&o.CommitOps, DefaultCommitOps)
	positive(&o.CommitBytes, DefaultCommitBytes)
	positive(&o.MaxPendingBytes, DefaultMaxPendingBytes)
	o.MapBytes = max(o.MapBytes, 64<<10)
	if o.CommitInterval <= 0 {
		o.CommitInterval = DefaultCommitInterval
		positive(&o.QuietOps, DefaultQuietOps)
	} else {
		o.QuietOps = 0
	}
	if o.LockTimeout <= 0 {
		o.LockTimeout = DefaultLockTimeout
	}
	o.LargeBytes = cmp.Or(o.LargeBytes, DefaultLargeBytes)
	if o.OnDurable == nil {
		o.OnDurable = func(uint64) {}
	}
	if o.OnFailure == nil {
		o.OnFailure = func(error) {}
	}
	if o.OnDamage == nil {
		o.OnDamage = func() {}
	}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	return o
}
