package fanout

import (
	"slices"

	"github.com/holdfastdb/holdfast/proxy/internal/watch"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// copiedMax is the largest event payload, in bytes, that is copied into the header's buffer. Up to
// this size one buffer is cheaper than two.
const copiedMax = 1 << 10

func (cs *clientStream) write(response *watch.Response) error {
	cs.stamp(&response.Head)
	frame, bytes := frameOf(response)
	if len(response.Parts) == 0 {
		return cs.send(frame)
	}
	departure := cs.depart(response, frame)
	if bytes > freeBytes || frame.Shared != nil && slices.ContainsFunc(response.Held, reusable) {
		cs.outgoing.wrap(frame, response.Held, departure.detach())
	} else {
		release(response.Held)
	}
	clear(response.Held)
	cs.server.config.Hubs.metrics.events.Add(float64(response.Events))
	done := cs.server.startSpans(cs.grpc.Context(), bytes, response.Spans)
	err := cs.send(frame)
	departure.end(err != nil)
	if done != nil {
		done()
	}
	return err
}

// send passes a frame to the transport, which blocks while the client does not read.
func (cs *clientStream) send(frame *wire.Frame) error {
	cs.delays.waitFor(stage.ClientRead)
	err := cs.grpc.SendMsg(frame)
	cs.delays.waitFor("")
	return err
}

// stamp updates a header just before it is sent. A watch outlives elections, so the term may have
// changed, and a cancel response must not be older than other responses on its connection.
func (cs *clientStream) stamp(head *wire.WatchHead) {
	head.Header.Term = cs.server.config.Hubs.config.Topology.RaiseTerm(head.Header.Term)
	seen := cs.raiseRevision(head.Header.Revision) // the client may read a key as soon as it receives this
	if head.Canceled && head.CompactRevision == 0 {
		head.Header.Revision = seen
	}
}

// frameOf assembles a response and returns it with its size in bytes.
func frameOf(response *watch.Response) (frame *wire.Frame, bytes int) {
	bytes = wire.Parts(response.Parts).Size()
	if response.All != nil && bytes <= copiedMax {
		data := response.All.Response(&response.Head)
		return &wire.Frame{Data: data}, len(data)
	}
	if bytes > copiedMax {
		frame = &wire.Frame{Data: response.Head.Append(make([]byte, 0, wire.HeadBytesMax)), Shared: response.Parts}
		return frame, bytes + len(frame.Data)
	}
	data := response.Head.Append(make([]byte, 0, wire.HeadBytesMax+bytes))
	for _, part := range response.Parts {
		data = append(data, part...)
	}
	return &wire.Frame{Data: data}, len(data)
}
