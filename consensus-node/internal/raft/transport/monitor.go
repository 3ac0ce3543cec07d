package transport

import (
	"context"
	"errors"
	"io"
	"time"

	"google.golang.org/protobuf/proto"

	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

// This file has both sides of the Monitor stream. Each side acts on every message as if it were complete, so
// omitting what has not changed delays no check.

// monitor measures the round trip and the clock on the message connection and repeats check, until ctx ends or the
// check fails.
func (p *peer) monitor(ctx context.Context, client peerv1.PeerClient, to target) error {
	next := clock.Boottime{}.NewTicker(identifyEvery)
	defer next.Stop()
	var stream monitorStream
	var err error
	stream.client, err = client.Monitor(ctx)
	for streaming := err == nil; ; {
		var who *peerv1.IdentifyResponse
		began := time.Now()
		if streaming {
			// The member ends the stream if it refuses the hello. Identify still answers, so the checks go on.
			if who, err = stream.ask(p.question()); err != nil {
				streaming = false
				continue
			}
		} else {
			who, err = client.Identify(ctx, p.question())
		}
		if err == nil { // the message streams notice a failed connection
			p.observeRoundTrip(time.Since(began))
			p.observeClock(who.GetWallMs(), time.Since(began))
			p.cfg.OnHints(p.id, who.GetHints())
			if err := p.check(ctx, who, to); err != nil {
				return err
			}
		}
		select {
		case <-next.C():
		case <-ctx.Done():
			return nil
		}
	}
}

// monitorStream is the calling side of a Monitor stream.
type monitorStream struct {
	client peerv1.Peer_MonitorClient
	// request and response are the last complete messages. request has no hints.
	request  *peerv1.IdentifyRequest
	response *peerv1.IdentifyResponse
}

// ask returns the complete response to a request, which it retains. The response is valid until the next call.
func (m *monitorStream) ask(request *peerv1.IdentifyRequest) (*peerv1.IdentifyResponse, error) {
	message := &peerv1.IdentifyRequest{Unchanged: true, Hints: request.GetHints()}
	request.Hints = nil
	if !proto.Equal(request, m.request) {
		m.request = request
		message.Unchanged = false
		proto.Merge(message, request)
	}
	if err := m.client.Send(message); err != nil {
		return nil, err
	}
	response, err := m.client.Recv()
	switch {
	case err != nil:
		return nil, err
	case !response.GetUnchanged():
		m.response = response
	case m.response == nil:
		return nil, errors.New("the member's first response is incomplete")
	default:
		m.response.Hints, m.response.WallMs = response.GetHints(), response.GetWallMs()
	}
	return m.response, nil
}

// Monitor implements peerv1.PeerServer.
func (s *Server) Monitor(stream peerv1.Peer_MonitorServer) error {
	request := &peerv1.IdentifyRequest{}
	var sent *peerv1.IdentifyResponse // without hints and the wall clock
	for {
		next, err := stream.Recv()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case next.GetUnchanged():
			request.Hints = next.GetHints()
		default:
			if err := s.cfg.checkHello(next.GetHello()); err != nil {
				return err // the request is retained only for a member; other callers can use Identify
			}
			request = next
		}
		response := s.identify(request)
		message := &peerv1.IdentifyResponse{Unchanged: true, Hints: response.GetHints(), WallMs: response.GetWallMs()}
		response.Hints, response.WallMs = nil, 0
		if !proto.Equal(response, sent) {
			sent = response
			message.Unchanged = false
			proto.Merge(message, response)
		}
		if err := stream.Send(message); err != nil {
			return err
		}
	}
}
