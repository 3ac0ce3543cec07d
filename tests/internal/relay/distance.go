package relay

import (
	"bytes"
	"io"
	"time"
)

// chunksInFlight limits the reads that travel over a distance at once. At the limit, the relay stops reading.
const chunksInFlight = 1024

// chunk is one read on its way.
type chunk struct {
	data []byte
	err  error
	due  time.Time
}

// distant returns a reader that gets each read of source, and its final error, after the distance. The
// caller must close both the result and source.
func (n *Network) distant(source io.Reader, distance time.Duration) io.ReadCloser {
	inFlight := make(chan chunk, chunksInFlight)
	n.wg.Go(func() {
		defer close(inFlight)
		buffer := make([]byte, chunkBytes)
		for err := error(nil); err == nil; {
			var count int
			count, err = source.Read(buffer)
			inFlight <- chunk{bytes.Clone(buffer[:count]), err, time.Now().Add(distance)}
		}
	})
	return &arrivals{n: n, inFlight: inFlight}
}

// arrivals is the far end of a distance.
type arrivals struct {
	n        *Network
	inFlight <-chan chunk
	next     chunk // what is left of the chunk that was last taken
}

// Read returns all that has arrived, as a socket does. Otherwise a delay would apply to each packet of a backlog in turn.
func (a *arrivals) Read(buffer []byte) (count int, _ error) {
	for count < len(buffer) {
		if len(a.next.data) == 0 && a.next.err == nil {
			if count > 0 && len(a.inFlight) == 0 {
				break
			}
			a.next = <-a.inFlight
		}
		if count > 0 && time.Now().Before(a.next.due) {
			break
		}
		time.Sleep(time.Until(a.next.due))
		copied := copy(buffer[count:], a.next.data)
		if count, a.next.data = count+copied, a.next.data[copied:]; len(a.next.data) == 0 && a.next.err != nil {
			return count, a.next.err
		}
	}
	return count, nil
}

// Close discards what is still on its way.
func (a *arrivals) Close() error {
	a.n.wg.Go(func() {
		for range a.inFlight {
		}
	})
	return nil
}
