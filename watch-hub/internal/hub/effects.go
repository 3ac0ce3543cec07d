package hub

import (
	"math"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
)

// Effect is an action for the caller to perform: StartHistory, Processed, StopHistory, LookUp or TooLarge.
type Effect interface{ effect() }

// StartHistory requests the changes to Ranges in (After, UpTo]. The caller identifies the results
// by Scan.
type StartHistory struct {
	Scan        uint64
	After, UpTo int64
	Ranges      []*consensusv1.KeyRange
}

// Processed signals that a scan has consumed its last message and is ready for the next.
type Processed struct{ Scan uint64 }

// StopHistory cancels a scan. The caller must deliver nothing further for it.
type StopHistory struct{ Scan uint64 }

// LookUp requests the key-values written at exactly the given revisions.
type LookUp struct{ Keys []*consensusv1.KeyAt }

// TooLarge reports, for the log, that watches end because the changes up to Revision do not fit into one
// delivery. It may be repeated for the same revision.
type TooLarge struct{ Revision int64 }

func (TooLarge) effect()     {}
func (StartHistory) effect() {}
func (Processed) effect()    {}
func (StopHistory) effect()  {}
func (LookUp) effect()       {}

// Dispatched describes one interval that was dispatched to the live registrations. It ends at revision To.
type Dispatched struct {
	To        int64
	Revisions []*feedv1.Revision
	// Deliveries is the number of deliveries created for the interval.
	Deliveries int
}

// Limits bounds the work and memory of a Core.
type Limits struct {
	// StepRevisions and StepBytes limit one step of the window scan. StepRegistrations limits how many
	// registrations a step adds or places, and separately how many it removes from closed streams.
	StepRevisions, StepBytes, StepRegistrations int
	// Scans limits concurrent history requests and ScanRanges the key ranges in each. ScanSpan is the maximum
	// difference between the start revisions of registrations that share a request. Registrations that start
	// at most ScanSpan revisions before the in-memory window have their own quota of Scans.
	Scans, ScanRanges int
	ScanSpan          int64
	// HeldBytes limits the deliveries per stream that wait for previous values, separately for live
	// and catch-up deliveries. A step plans for at most HeldBytes/2 of previous values per group.
	// Values beyond the estimates may use another 2*HeldBytes.
	HeldBytes int
	// LookUpKeys limits the number of keys in one LookUp.
	LookUpKeys int
	// RequestBytes limits the total key size of one StartHistory or LookUp. A larger key or range
	// is requested alone.
	RequestBytes int
	// DeliveryBytes limits the size of the changes in a delivery, including previous values.
	DeliveryBytes int
	// WasteBytes is the amount of unneeded changes after which a backfill skips the rest of its gap. Each live
	// registration adds WasteBytesPerWatch, for the cost of registering it again.
	WasteBytes, WasteBytesPerWatch int
}

// DefaultLimits returns the limits that a hub uses.
func DefaultLimits() Limits {
	return Limits{
		StepRevisions: 1024, StepBytes: 1 << 20, StepRegistrations: 2000,
		Scans: 4, ScanRanges: 256, ScanSpan: 4096,
		HeldBytes: 16 << 20, LookUpKeys: 512, RequestBytes: 1 << 20,
		WasteBytes: 32 << 10, WasteBytesPerWatch: 1 << 10,
		DeliveryBytes: math.MaxInt32 - 64<<20, // gRPC's message limit, less space for registration IDs
	}
}

// ReasonOverflow is the reason in an Ended notice when a registration ends because its stream's
// buffers are full, rather than because of a compaction.
const ReasonOverflow = "overflow"

// ReasonSkipped is the reason in an Ended notice when the hub has skipped a gap in the feed; see Core.Backfill.
const ReasonSkipped = "skipped"
