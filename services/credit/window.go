package credit

import "time"

const (
	// A lane gets one more batch of credit for each batchEvery in the link's round trip, up to windowMax in all.
	batchEvery = 4 * time.Millisecond
	windowMax  = 32
	// samplesMin is the number of acknowledgements from which the fastest counts as the round trip. A peer holds
	// back many of them for its next message.
	samplesMin = 16
)

// window tracks the unacknowledged batches of a Lane.
type window struct {
	sent, taken uint64 // batches with items, and how many of those the peer has acknowledged
	batches     [windowMax]sentBatch
	bytes       int // of the unacknowledged ones
	samples     int
	roundTrip   time.Duration
}

type sentBatch struct {
	at    time.Time
	bytes int
}

// open reports whether a batch may be sent. Credit beyond Window requires fewer than bytesMax unacknowledged bytes.
func (w *window) open(bytesMax int) bool {
	unacknowledged := int(w.sent - w.taken)
	return unacknowledged < Window ||
		w.samples >= samplesMin && w.bytes < bytesMax && unacknowledged < min(Window+int(w.roundTrip/batchEvery), windowMax)
}

func (w *window) add(bytes int) {
	w.batches[w.sent%windowMax] = sentBatch{time.Now(), bytes}
	w.sent++
	w.bytes += bytes
}

// undo reverts the last add.
func (w *window) undo() {
	w.sent--
	w.bytes -= w.batches[w.sent%windowMax].bytes
}

// acknowledge records the peer's cumulative acknowledgement, and reports whether it is valid and new.
func (w *window) acknowledge(taken uint64) bool {
	if taken <= w.taken || taken > w.sent {
		return false
	}
	if took := time.Since(w.batches[(taken-1)%windowMax].at); w.samples == 0 || took < w.roundTrip {
		w.roundTrip = took
	}
	for w.samples++; w.taken < taken; w.taken++ {
		w.bytes -= w.batches[w.taken%windowMax].bytes
	}
	return true
}
