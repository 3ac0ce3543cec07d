package fanout

import (
	"context"
	"sync"

	"github.com/holdfastdb/holdfast/proxy/internal/watch"
)

// streamSet holds the open client streams. The zero value is empty.
type streamSet struct {
	mu  sync.Mutex
	all map[*clientStream]struct{}
}

func (s *streamSet) add(cs *clientStream) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all == nil {
		s.all = map[*clientStream]struct{}{}
	}
	s.all[cs] = struct{}{}
}

func (s *streamSet) remove(cs *clientStream) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.all, cs)
}

// Stream is a client stream, for reports. It stays valid after the stream has ended.
type Stream struct{ cs *clientStream }

// HasStreams reports whether a client stream is open.
func (s *Server) HasStreams() bool {
	s.streams.mu.Lock()
	defer s.streams.mu.Unlock()
	return len(s.streams.all) > 0
}

// Streams returns the open client streams.
func (s *Server) Streams() []Stream {
	s.streams.mu.Lock()
	defer s.streams.mu.Unlock()
	streams := make([]Stream, 0, len(s.streams.all))
	for cs := range s.streams.all {
		streams = append(streams, Stream{cs})
	}
	return streams
}

// Context returns the context of the stream's call.
func (s Stream) Context() context.Context { return s.cs.grpc.Context() }

// EachWatch calls visit with the first key of each watch, and the revisions by which it is behind the highest
// known one. Deliveries to the stream wait meanwhile.
func (s Stream) EachWatch(visit func(key string, lag uint64)) {
	known := s.cs.server.config.Hubs.known.Load()
	s.cs.mu.Lock()
	defer s.cs.mu.Unlock()
	s.cs.core.EachWatch(func(spec *watch.Spec, sent int64) { visit(spec.Key, uint64(max(0, known-sent))) })
}

// End ends the stream with a status.
func (s Stream) End(err error) { s.cs.finish(err) }

// Move ends the stream with the status that leave returns, if watch.Core.ResumesAfter holds for the revision
// recent. It reports whether it did.
func (s Stream) Move(recent int64, leave func() error) bool {
	s.cs.mu.Lock()
	moved := s.cs.over == nil && !s.cs.closed && s.cs.core.ResumesAfter(recent)
	if moved {
		s.cs.over = leave()
	}
	s.cs.mu.Unlock()
	s.cs.task.wake()
	return moved
}
