package fanout

import (
	"context"
	"slices"
	"time"

	"github.com/holdfastdb/holdfast/proxy/internal/watch"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// LateTracer makes the traces of late deliveries. Its methods must not block.
type LateTracer interface {
	// AllowLate reports whether a delivery may have a trace, given the time since its stream last had one.
	AllowLate(sinceLast time.Duration) bool
	// TraceLate is called with the stream's context after AllowLate has returned true.
	TraceLate(context.Context, *Late)
}

// Late is a response whose first event was late. It is valid only during the call that it is passed to.
type Late struct {
	// Stages lasts from the write of that event until the transport has taken the response.
	Stages   stage.Stage
	Watch    *watch.Spec
	WatchID  int64
	Revision int64
	Events   int
	Response wire.Parts
	// Writes has the encoded span contexts of the sampled writes.
	Writes [][]byte
	// Abandoned is true if the stream ended before the transport had taken the response.
	Abandoned bool
}

// TraceLate reports the deliveries that take longer than threshold to tracer. It must be called before Serve, and
// needs HubsConfig.Written.
func (s *Server) TraceLate(tracer LateTracer, threshold time.Duration) {
	s.late = tracer
	s.lateAfter = threshold
}

// departure is a response with events that is being passed to the transport. The zero value is never late.
type departure struct {
	stream   *clientStream
	arrival  *arrival
	response watch.Response
	// data and shared are those of the frame.
	data   []byte
	shared [][]byte
	began  stage.Time
}

func (cs *clientStream) depart(response *watch.Response, frame *wire.Frame) departure {
	if cs.delays == nil {
		return departure{}
	}
	d := departure{stream: cs, response: *response, data: frame.Data, shared: frame.Shared, began: stage.Now()}
	if c, charged := response.Held[0].Charge.(*charge); charged {
		d.arrival = c.arrival
	}
	return d
}

// detach moves the departure to the heap, for a response that may be written after the next one has been taken. It
// returns nil for the zero value.
func (d *departure) detach() *departure {
	if d.arrival == nil {
		return nil
	}
	detached := *d
	detached.shared = slices.Clone(d.shared)
	*d = departure{}
	return &detached
}

// end reports the response if it is late. d may be nil.
func (d *departure) end(abandoned bool) {
	if d == nil || d.arrival == nil {
		return
	}
	if now := stage.Now(); now.Sub(d.arrival.written) > d.stream.server.lateAfter {
		d.report(now, abandoned)
	}
}

// report is the part of end that most responses skip.
func (d *departure) report(now stage.Time, abandoned bool) {
	cs := d.stream
	r := &d.response
	written := d.arrival.written
	if r.First != d.arrival.revision {
		written = cs.server.config.Hubs.config.Written.When(r.First, d.arrival.sent)
	}
	detour := cs.delays.detourOf(r.Watch)
	if now.Sub(written) <= cs.server.lateAfter || r.First <= detour.replayedTo {
		return
	}
	if !cs.server.late.AllowLate(now.Sub(stage.Time(cs.delays.reported.Load()))) {
		return
	}
	cs.delays.reported.Store(int64(now))
	cs.server.late.TraceLate(cs.grpc.Context(), &Late{
		Stages: d.stages(written, now, detour), Watch: &r.Watch.Spec, WatchID: r.Head.WatchID, Revision: r.First,
		Events: r.Events, Response: append(wire.Parts{d.data}, d.shared...), Writes: r.Spans, Abandoned: abandoned,
	})
}

// stages divides the time from the write until now.
func (d *departure) stages(written, now stage.Time, detour detour) stage.Stage {
	whole := stage.Stage{Name: stage.Handle, Start: written, End: written}
	waits := d.stream.delays.stages()
	table := d.stream.server.config.Hubs.config.Topology.Table()
	if detour.hub == d.arrival.hub { // the watch found no other hub, so it has waited for this one
		d.arrival.addWayToHub(&whole, table)
	}
	if detour.name != "" {
		away := stage.Stage{Name: detour.name, Instance: detour.hub.Name, Children: waits}
		whole.Extend(away, min(detour.end, d.arrival.arrived))
	}
	d.arrival.addWayToHub(&whole, table)
	d.arrival.addWayFromHub(&whole)
	whole.Extend(stage.Stage{Name: stage.Queue + "deliver", Children: waits}, d.began)
	whole.Extend(stage.Stage{Name: stage.ClientRead}, now)
	return whole
}
