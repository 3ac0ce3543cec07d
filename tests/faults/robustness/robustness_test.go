package robustness

import (
	"context"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/need"
)

// TestRobustness lets faults of chance happen to each system.
func TestRobustness(t *testing.T) {
	need.FullRun(t)
	t.Parallel()
	for kind := range strings.SplitSeq(*systemFlag, ",") {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			// The other tests cover the split system without TLS and authentication.
			system := startWith(t, kind, framework.Options{TLS: *secureFlag || kind == "split"})
			withClientsOf(t, system, kind, func(r *run, rng *rand.Rand) { r.happenAll(t, rng, *durationFlag) })
		})
	}
}

// withClients runs a system under client load and a fault, and checks the clients' responses.
func withClients(t *testing.T, kind string, happen func(r *run, rng *rand.Rand)) {
	t.Helper()
	withClientsOf(t, startSystem(t, kind), kind, happen)
}

func withClientsOf(t *testing.T, system *system, kind string, happen func(r *run, rng *rand.Rand)) {
	t.Helper()
	s := seed(t)
	r := startRun(t, system, s)
	defer func() {
		if t.Failed() {
			t.Logf("run again with -seed=%d -system=%s -secure=%t", s, kind, *secureFlag)
			r.save(t)
		}
	}()
	stopWriters, stopReaders := r.begin(t, r.keep)
	defer stopReaders()
	defer stopWriters()
	happen(r, rand.New(rand.NewPCG(s, 0)))
	r.finish(t, stopWriters, stopReaders)
}

// begin starts all clients. more starts further ones that run as long as the watchers.
func (r *run) begin(t *testing.T, more func(context.Context, *testing.T)) (stopWriters, stopReaders func()) {
	t.Helper()
	reading, cancelReaders := context.WithCancel(t.Context())
	writing, cancelWriters := context.WithCancel(reading)
	r.watchers(reading, t)
	more(reading, t)
	r.clients(writing, t)
	stopWriters = func() {
		cancelWriters()
		r.writers.Wait()
	}
	return stopWriters, func() {
		cancelReaders()
		r.readers.Wait()
	}
}
