package server

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
	"github.com/holdfastdb/holdfast/services/cluster"
)

const (
	// acceptsPerNode is the number of idle streams at each node, and so the number of calls that it
	// can forward per round trip.
	acceptsPerNode = 4
	// acceptRetry is the wait after a failed stream.
	acceptRetry = 100 * time.Millisecond
)

// runAccepts keeps streams open at every node until the context ends. On them the nodes forward the
// requests of proxies that cannot dial this instance.
func (s *Service) runAccepts(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	nodes := map[string]context.CancelFunc{}
	for {
		state, changed := s.cfg.Nodes.State()
		for address, stop := range nodes {
			if !slices.ContainsFunc(state.Endpoints, func(e cluster.Endpoint) bool { return e.Address == address }) {
				stop()
				delete(nodes, address)
			}
		}
		for _, node := range state.Endpoints {
			if nodes[node.Address] == nil {
				nodes[node.Address] = s.acceptAt(ctx, node.Address, &running)
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}

// acceptAt serves the calls that one node forwards, until the context ends or stop is called.
func (s *Service) acceptAt(ctx context.Context, address string, running *sync.WaitGroup) (stop context.CancelFunc) {
	ctx, stop = context.WithCancel(ctx)
	for range acceptsPerNode {
		running.Go(func() {
			for ctx.Err() == nil {
				if call, err := s.accept(ctx, address); err == nil {
					running.Go(func() { s.serveForwarded(call) }) //nolint:contextcheck // its stream has the context
				} else {
					s.pause(ctx, acceptRetry)
				}
			}
		})
	}
	return stop
}

// accept opens a stream to a node and waits for the first request of a call.
func (s *Service) accept(ctx context.Context, address string) (*forwardedCall, error) {
	conn, err := s.cfg.Nodes.Pool().Get(address)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	call := &forwardedCall{end: cancel}
	if call.stream, err = leasev1.NewForwarderClient(conn).Accept(ctx); err == nil {
		err = call.stream.Send(&leasev1.ForwardedResponse{Instance: proto.CloneOf(s.cfg.Instance)})
	}
	if call.stream != nil && (err == nil || errors.Is(err, io.EOF)) { // Recv returns the cause of EOF
		call.first, err = call.stream.Recv()
	}
	if err != nil {
		cancel()
		return nil, err
	}
	return call, nil
}

// serveForwarded serves one call. After an error it only ends the stream, and the proxy retries.
func (s *Service) serveForwarded(call *forwardedCall) {
	defer call.end()
	request := call.first.GetRemaining()
	if request == nil {
		_ = s.serve(call, forwarded)
		return
	}
	response, err := s.remaining(call.Context(), forwarded, request)
	if err == nil && call.stream.Send(&leasev1.ForwardedResponse{Remaining: response}) == nil {
		_, _ = call.stream.Recv() // ending the stream before the node does could discard the response
	}
}

// forwardedCall is a proxy's call on an Accept stream. It implements batches.
type forwardedCall struct {
	stream leasev1.Forwarder_AcceptClient
	end    context.CancelFunc
	first  *leasev1.ForwardedRequest // nil once Recv has returned it
}

func (c *forwardedCall) Context() context.Context { return c.stream.Context() }

func (c *forwardedCall) Recv() (*leasev1.KeepAliveBatch, error) {
	if first := c.first; first != nil {
		c.first = nil
		return first.GetKeepAlives(), nil
	}
	request, err := c.stream.Recv()
	return request.GetKeepAlives(), err
}

func (c *forwardedCall) Send(answers *leasev1.KeepAliveAnswers) error {
	return c.stream.Send(&leasev1.ForwardedResponse{Answers: answers})
}
