package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/network/flowcontrol"
	"github.com/holdfastdb/holdfast/watch-hub/internal/egress"
)

// stream is one proxy's stream. The queue holds the pending output, and sendQueue releases one token
// for each response that the proxy has credit for.
type stream struct {
	id        uint64
	queue     *egress.Queue
	sendQueue *flowcontrol.Lane[sendToken]
	// spoke is true if a response was sent since the last heartbeat check.
	spoke atomic.Bool
	// lag measures how long the hub has lacked a revision that the proxy wants. Only the engine goroutine uses it.
	lag lag
	// unfit is the health that the responses report.
	unfit atomic.Bool
}

// heartbeatInterval is the longest time that an idle stream goes without a heartbeat. Packet loss does not
// close a stream, so a proxy relies on heartbeats and moves its watches off a silent hub.
const heartbeatInterval = time.Second

// One revision may take 1/revisionShare of the memory limit of the hub and of the proxy. Each holds it twice
// while it passes between them.
const revisionShare = 3

// sendToken permits sending one response.
type sendToken struct {
	// backlogBytes counts against the extra credit of a distant link. What is in flight cannot be overtaken, so
	// only a little of the backlog may be.
	backlogBytes int
}

func newStream(id uint64, limits egress.Limits) *stream {
	// The queue needs to hold only one token, because Arm returns true once per Take.
	tokens := flowcontrol.Limits{QueueItems: 1, QueueBytes: 1, BatchItems: 1, BatchBytes: limits.ResponseBytes}
	return &stream{
		id: id, queue: egress.New(limits),
		sendQueue: flowcontrol.NewLane(tokens, func(t sendToken) int { return t.backlogBytes }),
	}
}

// arm queues a token if there is something to send.
func (s *stream) arm() {
	if s.queue.Arm() {
		_ = s.sendQueue.Put(sendToken{s.queue.NextBacklogBytes()}) // fails only if the queue is closed or a token is already queued
	}
}

// Watch serves one proxy's stream.
func (e *Engine) Watch(server watchv1.Hub_WatchServer) error {
	ctx := server.Context()
	select {
	case <-e.started:
	case <-e.stopped:
	case <-ctx.Done():
		return status.FromContextError(ctx.Err()).Err()
	}
	first, err := server.Recv()
	if err != nil {
		return ended(err)
	}
	s := newStream(e.lastID.Add(1), e.config.Egress)
	memoryLimit := min(e.config.Memory.Limit(), cmp.Or(first.GetMemoryLimitBytes(), math.MaxInt64))
	open := func() {
		e.open(s, first.GetName())
		e.core.LimitRevisions(s.id, int(memoryLimit/revisionShare))
	}
	if !e.post(ctx, open) {
		return status.Error(codes.Unavailable, "watch-hub: stopping")
	}
	defer e.post(context.WithoutCancel(ctx), func() { e.close(s, first.GetName()) })
	var sending sync.WaitGroup
	defer sending.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	sending.Go(func() { cancel(e.send(ctx, s, server)) })
	sending.Go(func() { s.sendHeartbeats(ctx) })
	go func() { cancel(e.listen(ctx, s, server, first)) }() // exits with the stream's context, after Watch returns
	select {
	case <-ctx.Done():
		return ended(context.Cause(ctx))
	case <-e.stopped:
		return status.Error(codes.Unavailable, "watch-hub: stopping")
	}
}

// ended converts the error that ended a stream into the handler's result.
func ended(err error) error {
	if errors.Is(err, io.EOF) {
		return nil
	}
	if _, ok := status.FromError(err); ok {
		return err
	}
	return status.FromContextError(err).Err()
}

// listen processes request and then the proxy's further requests, until the stream fails.
func (e *Engine) listen(ctx context.Context, s *stream, server watchv1.Hub_WatchServer, request *watchv1.HubRequest) error {
	for {
		s.sendQueue.Taken(request.GetTaken())
		if wanted := request.GetWantedRevision(); wanted > 0 {
			s.queue.Want(wanted)
			s.arm()
		}
		if len(request.GetRegister())+len(request.GetCancel()) > 0 {
			s.sendQueue.Received()
			asked := request
			if !e.post(ctx, func() { e.ask(s, asked) }) {
				return ctx.Err()
			}
		}
		var err error
		if request, err = server.Recv(); err != nil {
			return err
		}
	}
}

func (e *Engine) ask(s *stream, request *watchv1.HubRequest) {
	for _, r := range request.GetRegister() {
		e.core.Register(s.id, r)
	}
	for _, id := range request.GetCancel() {
		e.core.Cancel(s.id, id)
	}
}

// send sends responses as the proxy's credit allows, until the stream fails.
func (e *Engine) send(ctx context.Context, s *stream, server watchv1.Hub_WatchServer) error {
	for {
		batch, err := s.sendQueue.Next(ctx)
		if err != nil {
			return err
		}
		var response *watchv1.HubResponse
		if len(batch.Items) == 0 {
			position := s.queue.Sent()
			response = &watchv1.HubResponse{LiveFrom: position, LiveTo: position, MarkAlone: true}
		} else {
			var relieved bool
			if response, relieved = s.queue.Take(); response == nil { // nothing is queued: send a heartbeat
				response = s.queue.Heartbeat()
			}
			if relieved && !e.post(ctx, func() { e.core.Relieved(s.id) }) {
				return ctx.Err()
			}
			s.arm()
		}
		response.Taken, response.HasLeader, response.Unfit = batch.Taken, e.hasLeader.Load(), s.unfit.Load()
		response.AuthVersion = e.authVersion.Load()
		response.Times = e.times.report(response.GetDeliveries())
		if err := server.Send(response); err != nil {
			return fmt.Errorf("engine: send: %w", err)
		}
		if !response.GetMarkAlone() { // a bare acknowledgement does not count as a heartbeat
			s.spoke.Store(true)
		}
	}
}

// sendHeartbeats queues a token for a heartbeat whenever nothing was sent between two checks, so the longest
// silence is twice the check interval. The token also sends anything queued by then.
func (s *stream) sendHeartbeats(ctx context.Context) {
	for range await.Ticks(ctx, heartbeatInterval/2) {
		if !s.spoke.Swap(false) {
			_ = s.sendQueue.Put(sendToken{}) // fails only if the queue is closed or a token is already queued
		}
	}
}

func (e *Engine) open(s *stream, name string) {
	e.config.Log.Debug("proxy connected", "proxy", name, "stream", s.id)
	e.streams[s.id] = s
	s.unfit.Store(e.unhealthy.Load())
	e.core.Open(s.id, s.queue)
	if e.leaving {
		s.queue.Leave()
	}
	_ = s.sendQueue.Put(sendToken{}) // an immediate heartbeat shows the proxy that the hub is up
}

func (e *Engine) close(s *stream, name string) {
	e.config.Log.Debug("proxy disconnected", "proxy", name, "stream", s.id)
	s.sendQueue.Close()
	delete(e.streams, s.id)
	e.core.Close(s.id)
}

// Drain asks every proxy to leave and waits until all have left or ctx is done.
func (e *Engine) Drain(ctx context.Context) {
	select {
	case <-e.started:
	default:
		return
	}
	e.post(ctx, func() {
		e.leaving = true
		for _, s := range e.streams {
			s.queue.Leave()
		}
	})
	// Streams are closed through the same call queue, so poll by posting to it again.
	for ctx.Err() == nil {
		if open, ok := e.query(ctx, func() int { return len(e.streams) }); !ok || open == 0 {
			return
		}
		wait(ctx, tickEvery/10, e.stopped)
	}
}
