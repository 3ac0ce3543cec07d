package api

import (
	"context"
	"sync"

	"github.com/holdfastdb/holdfast/services/base/await"
)

// Limits on one stream's unanswered calls. A batch is accepted while the stream is below both, so each
// can be exceeded by one batch.
const (
	inFlightCallsMax = 1 << 15
	inFlightBytesMax = 64 << 20
)

// inFlight counts one stream's unanswered calls.
type inFlight struct {
	callsMax, bytesMax int

	mu           sync.Mutex
	calls, bytes int
	freed        chan struct{} // capacity 1
}

func newInFlight(callsMax, bytesMax int) *inFlight {
	return &inFlight{callsMax: callsMax, bytesMax: bytesMax, freed: make(chan struct{}, 1)}
}

// begin waits for capacity and counts a batch. It must not be called concurrently.
func (f *inFlight) begin(ctx context.Context, calls, bytes int) error {
	for {
		f.mu.Lock()
		if f.calls < f.callsMax && f.bytes < f.bytesMax {
			f.calls += calls
			f.bytes += bytes
			f.mu.Unlock()
			return nil
		}
		f.mu.Unlock()
		select {
		case <-f.freed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// end releases the capacity of one call.
func (f *inFlight) end(bytes int) {
	f.mu.Lock()
	full := f.calls >= f.callsMax || f.bytes >= f.bytesMax
	f.calls--
	f.bytes -= bytes
	free := full && f.calls < f.callsMax && f.bytes < f.bytesMax
	f.mu.Unlock()
	if free {
		await.Notify(f.freed)
	}
}
