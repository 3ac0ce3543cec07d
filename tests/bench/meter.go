package main

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// meter records the operations that complete while it is open.
type meter struct {
	mu        sync.Mutex
	open      bool
	done      uint64        // completed operations, including while closed
	started   chan struct{} // closed when the load's setup is done; nil if it has none
	latencies histogram
	// recent holds the operations since the last forgetRecent, including while closed.
	recent histogram
	// deliveries holds the latencies of watch events, and pagedLists those of the lists that accompany a load.
	deliveries, pagedLists histogram
	// reads counts operations whose latency is not recorded. logins and lists count the calls of other clients.
	reads, logins, lists uint64
	// perSecond is the rate of an open loop. The steps may change it.
	perSecond atomic.Int64
	// inCommits holds the operations that overlapped a write to a node's database.
	inCommits  histogram
	lastCommit time.Time
	// atEndpoint holds the operations by endpoint index, if the load reports it.
	atEndpoint []histogram
	last       error // last error that the load retried
	gaps       gaps  // set by loads that report acknowledgement times
}

// record records an operation that has just completed. It is safe for concurrent use.
func (m *meter) record(took time.Duration) {
	now := time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.add(now, took)
}

// recordAt is like record, with the index of the endpoint used.
func (m *meter) recordAt(endpoint int, took time.Duration) {
	now := time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.add(now, took)
	if !m.open {
		return
	}
	for len(m.atEndpoint) <= endpoint {
		m.atEndpoint = append(m.atEndpoint, histogram{})
	}
	m.atEndpoint[endpoint].add(took)
}

func (m *meter) add(now time.Time, took time.Duration) {
	m.done++
	m.recent.add(took)
	if !m.open {
		return
	}
	m.latencies.add(took)
	if !m.lastCommit.Before(now.Add(-took)) {
		m.inCommits.add(took)
	}
}

// count increments one of the meter's counters.
func (m *meter) count(counter *uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.open {
		*counter++
	}
}

// delivered records the latency of a watch event.
func (m *meter) delivered(took time.Duration) { m.observe(&m.deliveries, took) }

// observe adds a latency to one of the meter's histograms.
func (m *meter) observe(h *histogram, took time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.open {
		h.add(took)
	}
}

// committed records the time at which a write to a node's database was observed.
func (m *meter) committed(at time.Time) {
	m.mu.Lock()
	m.lastCommit = at
	m.mu.Unlock()
}

// nextEvery is the polling interval of next.
const nextEvery = time.Millisecond

// next waits until an operation completes.
func (m *meter) next(ctx context.Context) error { return m.awaitMore(ctx, 1) }

// awaitMore waits until n further operations have completed.
func (m *meter) awaitMore(ctx context.Context, n uint64) error {
	count := func() uint64 {
		m.mu.Lock()
		defer m.mu.Unlock()
		return m.done
	}
	for goal := count() + n; count() < goal; {
		if err := pause(ctx, nextEvery); err != nil {
			return err
		}
	}
	return nil
}

// forget returns the q-quantile of the recorded latencies and resets them.
func (m *meter) forget(q float64) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	was := m.latencies.quantile(q)
	m.latencies, m.inCommits, m.atEndpoint = histogram{}, histogram{}, nil
	return was
}

// forgetRecent returns the q-quantile of the recent latencies and resets them.
func (m *meter) forgetRecent(q float64) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	was := m.recent.quantile(q)
	m.recent = histogram{}
	return was
}

// awaitOpen waits until measurement has started.
func (m *meter) awaitOpen(ctx context.Context) error {
	for {
		m.mu.Lock()
		open := m.open
		m.mu.Unlock()
		if open {
			return nil
		}
		if err := pause(ctx, nextEvery); err != nil {
			return err
		}
	}
}

// start signals that the load's setup is done.
func (m *meter) start() { close(m.started) }

func (m *meter) setOpen(open bool) {
	m.mu.Lock()
	m.open = open
	m.mu.Unlock()
}

// failed records the error of a call that will be retried.
func (m *meter) failed(err error) {
	m.mu.Lock()
	m.last = err
	m.mu.Unlock()
}

// lastError returns the last error passed to failed.
func (m *meter) lastError() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.last == nil {
		return errors.New("none")
	}
	return m.last
}
