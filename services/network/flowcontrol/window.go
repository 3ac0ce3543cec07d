package flowcontrol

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
	// carried is twice the bytes that the link delivered per round trip, by the last acknowledgement. With that
	// much in flight, a faster link shows as a higher rate, and a saturated one queues for only one round trip.
	carried int
}

type sentBatch struct {
	at    time.Time
	bytes int
	// inFlight is the size of this batch and of those that were unacknowledged when it was sent.
	inFlight int
}

// open reports whether a batch may be sent. Credit beyond Window requires fewer unacknowledged bytes than
// bytesMax, or than the link has shown that it carries.
func (w *window) open(bytesMax int) bool {
	unacknowledged := int(w.sent - w.taken)
	return unacknowledged < Window ||
		w.samples >= samplesMin && w.bytes < max(bytesMax, w.carried) && unacknowledged < min(Window+int(w.roundTrip/batchEvery), windowMax)
}

func (w *window) add(bytes int) {
	w.batches[w.sent%windowMax] = sentBatch{time.Now(), bytes, w.bytes + bytes}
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
	last := w.batches[(taken-1)%windowMax]
	took := time.Since(last.at)
	if w.samples == 0 || took < w.roundTrip {
		w.roundTrip = took
	}
	w.carried = int(2 * float64(last.inFlight) * float64(w.roundTrip) / float64(max(took, 1)))
	for w.samples++; w.taken < taken; w.taken++ {
		w.bytes -= w.batches[w.taken%windowMax].bytes
	}
	return true
}
