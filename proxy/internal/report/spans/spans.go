// Package spans describes a finished call in OpenTelemetry's terms: its messages, client and outcome as
// attributes, and its stages as child spans and events.
package spans

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"go.opentelemetry.io/otel/attribute"
	otelcodes "go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/services/observe/stage"
	"github.com/holdfastdb/holdfast/services/observe/telemetry"
)

// spanLeast is the least duration of a stage that gets a span. A shorter one, and one that the call
// did not wait for, is an event of the span around it. That costs less, and leaves only the causes as long bars.
const spanLeast = time.Millisecond

// OtherTracers is an optional interface of a tracer provider, which exports spans in the name of other processes.
type OtherTracers interface {
	TracerOf(service, instance string) trace.Tracer
}

// Writer adds the stages of one call to its span.
type Writer struct {
	Tracer trace.Tracer
	Others OtherTracers // may be nil
	Keys   Keys
	// Member returns the name of the process that a stage belongs to.
	Member func(*stage.Stage) string
	// Now is one reading of both clocks, from time.Now, by which all stages are dated.
	Now time.Time
}

// Date returns the wall time of t.
func (w Writer) Date(t stage.Time) time.Time { return w.Now.Add(t.Sub(stage.At(w.Now))) }

// Label returns the name of a stage's span, such as "fsync node-1". It names only members, because other
// processes often get a new name at each start.
func (w Writer) Label(s *stage.Stage) string {
	if s.Member == 0 {
		return s.Name
	}
	return s.Name + " " + w.Member(s)
}

// End adds the stages of a call, which are settled, to its span and ends that. longest and took are the
// results of call.Longest.
func (w Writer) End(span trace.Span, call, longest *stage.Stage, took time.Duration) {
	span.SetAttributes(
		attribute.String("holdfast.longest_stage", longest.Name),
		attribute.String("holdfast.longest_stage.member", w.Member(longest)),
		attribute.Int64("holdfast.longest_stage.duration_us", took.Microseconds()))
	w.write(span, call.Children)
	span.End(trace.WithTimestamp(w.Date(call.End)))
}

func (w Writer) write(parent trace.Span, stages []stage.Stage) {
	for i := range stages {
		s := &stages[i]
		if s.Exported {
			continue
		}
		start, attrs := trace.WithTimestamp(w.Date(s.Start)), w.attributes(s)
		if s.Duration() < spanLeast || s.Unneeded {
			attrs = append(attrs, attribute.Int64("holdfast.duration_us", s.Duration().Microseconds()))
			parent.AddEvent(w.Label(s), start, trace.WithAttributes(attrs...))
			if !s.Unneeded {
				w.write(parent, s.Children)
			}
			continue
		}
		ctx := trace.ContextWithSpan(context.Background(), parent)
		_, span := w.tracerOf(s).Start(ctx, w.Label(s), start, trace.WithAttributes(attrs...))
		w.write(span, s.Children)
		span.End(trace.WithTimestamp(w.Date(s.End)))
	}
}

// tracerOf returns the tracer of the service that has spent the time of a stage.
func (w Writer) tracerOf(s *stage.Stage) trace.Tracer {
	if s.Service == "" || w.Others == nil {
		return w.Tracer
	}
	return w.Others.TracerOf(s.Service, w.Member(s))
}

func (w Writer) attributes(s *stage.Stage) []attribute.KeyValue {
	attrs := append(make([]attribute.KeyValue, 0, 4),
		attribute.String("holdfast.stage", s.Name), attribute.String("holdfast.member", w.Member(s)))
	if s.Outcome != "" {
		attrs = append(attrs, attribute.String("holdfast.outcome", s.Outcome))
	}
	if s.Repeats > 0 {
		attrs = append(attrs, attribute.Int("holdfast.waits", 1+s.Repeats))
	}
	if s.Unneeded {
		attrs = append(attrs, attribute.Bool("holdfast.unneeded", true))
	}
	return append(attrs, w.Keys.Attribute("holdfast.lock.ahead", []byte(s.Key))...)
}

// SetOutcome records how a call has ended. A client's own mistake does not make the span an error.
func SetOutcome(span trace.Span, err error) {
	attrs := telemetry.RPCStatusAttributes(status.Code(err))
	message := stage.AttributeText(status.Convert(err).Message())
	if stage.ServerFault(err) {
		span.SetStatus(otelcodes.Error, message)
	} else if err != nil {
		attrs = slices.DeleteFunc(attrs, func(a attribute.KeyValue) bool { return a.Key == "error.type" })
		attrs = append(attrs, attribute.String("holdfast.outcome", message))
	}
	span.SetAttributes(attrs...)
}

// Client returns the attributes of a client. Its address need not have a port, and either may be empty.
func Client(user, address string) (attrs []attribute.KeyValue) {
	if parsed, err := netip.ParseAddrPort(address); err == nil {
		address = parsed.Addr().String()
		attrs = append(attrs, attribute.Int("client.port", int(parsed.Port())))
	}
	if address != "" {
		attrs = append(attrs, attribute.String("client.address", stage.AttributeText(address)))
	}
	if user != "" {
		attrs = append(attrs, attribute.String("user.name", stage.AttributeText(user)))
	}
	return attrs
}
