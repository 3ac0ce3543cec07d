package transport

const (
	// windowBatches and windowBytesMax limit the unacknowledged data on a stream. The last batch
	// may exceed the byte limit.
	windowBatches  = 64
	windowBytesMax = 8 << 20
	// The receiver acknowledges after this many batches or bytes: rarely enough to be cheap, and
	// often enough that the window never fills while the receiver keeps up.
	ackBatches  = 16
	ackBytesMax = 1 << 20
)

// window tracks the batches that have been sent but not acknowledged.
type window struct {
	sizes  []int
	bytes  int
	marked uint64
}

// sent records a batch.
func (w *window) sent(bytes int) {
	w.sizes = append(w.sizes, bytes)
	w.bytes += bytes
}

// ack records that the receiver has accepted the first taken batches of the stream. It ignores one that is
// stale or exceeds the number sent.
func (w *window) ack(taken uint64) {
	if taken <= w.marked || taken-w.marked > uint64(len(w.sizes)) {
		return
	}
	n := taken - w.marked
	for _, size := range w.sizes[:n] {
		w.bytes -= size
	}
	w.sizes, w.marked = w.sizes[n:], taken
}

// hasCapacity reports whether another batch may be sent.
func (w *window) hasCapacity() bool { return len(w.sizes) < windowBatches && w.bytes < windowBytesMax }

// due reports whether a receiver that had processed every batch would have sent an acknowledgement.
func (w *window) due() bool { return len(w.sizes) >= ackBatches || w.bytes >= ackBytesMax }

// bytesToAck returns how many bytes must arrive before the receiver sends its next acknowledgement.
func (w *window) bytesToAck() int {
	var arrived window
	for _, size := range w.sizes {
		if arrived.sent(size); arrived.due() {
			break
		}
	}
	return arrived.bytes
}

// batchBytes returns the size of a batch as both sides count it.
func batchBytes(messages [][]byte) int {
	n := 0
	for _, m := range messages {
		n += len(m)
	}
	return n
}
