package relay

import (
	"bytes"
	"io"
	"time"
)

// chunksInFlight limits the reads that travel over a distance at once. At the limit, the relay stops reading.
const chunksInFlight = 1024

// distant returns a reader that gets each read of source, and its final error, after the distance. The
// caller must close both the result and source.
func (n *Network) distant(source io.Reader, distance time.Duration) io.ReadCloser {
	type chunk struct {
		data []byte
		err  error
		due  time.Time
	}
	inFlight := make(chan chunk, chunksInFlight)
	far, near := io.Pipe()
	n.wg.Go(func() {
		defer close(inFlight)
		buffer := make([]byte, chunkBytes)
		for err := error(nil); err == nil; {
			var count int
			count, err = source.Read(buffer)
			inFlight <- chunk{bytes.Clone(buffer[:count]), err, time.Now().Add(distance)}
		}
	})
	n.wg.Go(func() {
		for c := range inFlight {
			time.Sleep(time.Until(c.due))
			_, _ = near.Write(c.data) // fails only once the caller has stopped reading
			if c.err != nil {
				near.CloseWithError(c.err)
			}
		}
	})
	return far
}
