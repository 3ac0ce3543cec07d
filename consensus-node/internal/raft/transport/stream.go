package transport

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"

	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

// errStalled aborts a stream whose receiver has stopped accepting data.
var errStalled = errors.New("the member has stopped reading messages")

type messageStream = grpc.BidiStreamingClient[peerv1.MessageBatch, peerv1.MessageAck]

// sender writes one send queue to one stream. A window limits unacknowledged data: a gRPC send
// returns before delivery, so a slow receiver would otherwise fill this process's memory instead of
// the bounded queue.
type sender struct {
	sendQueue *sendQueue
	stream    messageStream
	stall     time.Duration
	moves     atomic.Uint64 // counts sent batches and received acknowledgements
	sending   atomic.Bool
	batch     []*raftpb.Message
	bytes     prometheus.Counter // sent
	// compressor is nil unless the receiver can decode compressed batches.
	compressor *compressor
	// shortener is nil unless the receiver accepts messages without IDs.
	shortener *shortener

	mu     sync.Mutex
	window window
}

func newSender(sendQueue *sendQueue, stream messageStream, stall time.Duration, bytes prometheus.Counter) *sender {
	s := &sender{sendQueue: sendQueue, stream: stream, stall: stall, bytes: bytes}
	s.window.sent(0) // the hello is a batch too
	return s
}

// acceptedKey is the header key that a receiver sends after accepting the hello.
const acceptedKey = "holdfast-peer"

// open opens a message stream and returns once the receiver has accepted the hello.
func open(ctx context.Context, client peerv1.PeerClient, hello *peerv1.Hello) (messageStream, error) {
	stream, err := client.Messages(ctx)
	if err != nil {
		return nil, err
	}
	if err := stream.Send(&peerv1.MessageBatch{Hello: hello}); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	header, err := stream.Header()
	if err == nil && len(header.Get(acceptedKey)) == 0 { // refused: the reason is in the trailer
		if _, err = stream.Recv(); err == nil {
			err = errors.New("the member did not respond to the handshake")
		}
	}
	if err != nil {
		return nil, err
	}
	return stream, nil
}

// run sends queued messages until the stream ends. If the stream stalls, run calls cancel, which
// must cancel the stream's context.
func (s *sender) run(cancel context.CancelCauseFunc) error {
	ended := make(chan error, 1)
	go func() { ended <- s.readAcks() }() // ends with the stream
	var watch sync.WaitGroup
	defer watch.Wait()
	over := make(chan struct{})
	defer close(over)
	watch.Go(func() { s.watch(over, cancel) })
	for {
		if err := s.sendWaiting(); err != nil {
			if errors.Is(err, io.EOF) { // Recv returns the actual error
				return <-ended
			}
			return err
		}
		select {
		case err := <-ended:
			return err
		case <-s.sendQueue.wake:
		}
	}
}

// watch cancels the stream if it makes no progress for s.stall while a send is blocked or an
// acknowledgement is due. It runs in its own goroutine, because a send blocks inside gRPC when the
// receiver stops reading.
func (s *sender) watch(over <-chan struct{}, cancel context.CancelCauseFunc) {
	poll := time.NewTicker(s.stall)
	defer poll.Stop()
	last, idle := s.moves.Load(), 0
	for {
		select {
		case <-over:
			return
		case <-poll.C:
		}
		moves := s.moves.Load()
		if moves != last || !s.sending.Load() && !s.due() {
			idle = 0
		} else if idle++; idle > s.extraTimeouts() {
			cancel(errStalled)
			return
		}
		last = moves
	}
}

// progressBytesMin is the lowest supported bandwidth, in bytes per stall timeout.
const progressBytesMin = 256 << 10

// extraTimeouts returns how many more stall timeouts the data before the next acknowledgement gets. It shows no
// progress until all of it has arrived, and would otherwise be aborted and sent again for ever on a thin link.
func (s *sender) extraTimeouts() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.window.bytesToAck() / progressBytesMin
}

func (s *sender) due() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.window.due()
}

func (s *sender) hasCapacity() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.window.hasCapacity()
}

// sendWaiting sends batches until the queue is empty or the window is full.
func (s *sender) sendWaiting() error {
	for s.hasCapacity() {
		s.batch = s.sendQueue.take(s.batch[:0])
		if len(s.batch) == 0 {
			return nil
		}
		s.shortener.shorten(s.batch)
		batch := &outgoing{messages: s.batch}
		batch.SizeVT()
		bytes := batch.bytes
		message, sentBytes, err := s.encode(batch)
		if err != nil {
			return err
		}
		s.mu.Lock()
		s.window.sent(bytes)
		s.mu.Unlock()
		s.sending.Store(true)
		err = s.stream.SendMsg(message)
		s.sending.Store(false)
		s.shortener.release(s.batch)
		clear(s.batch)
		if err != nil {
			return err
		}
		s.bytes.Add(float64(sentBytes))
		s.moves.Add(1)
	}
	return nil
}

// encode returns what to send for a batch, and the size of its messages in that form.
func (s *sender) encode(batch *outgoing) (message any, bytes int, err error) {
	if s.compressor == nil || !s.compressor.wants(batch) {
		message, err = batch.sendable()
		return message, batch.bytes, err
	}
	compressed, err := s.compressor.compress(batch)
	return compressed, len(compressed.GetCompressed()), err
}

func (s *sender) readAcks() error {
	for {
		ack, err := s.stream.Recv()
		if err != nil {
			return err
		}
		s.mu.Lock()
		full := !s.window.hasCapacity()
		s.window.ack(ack.GetTaken())
		s.mu.Unlock()
		s.moves.Add(1)
		if full {
			s.sendQueue.signal()
		}
	}
}
