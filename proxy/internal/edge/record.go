package edge

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"net"
	"strings"
	"time"

	"go.opentelemetry.io/otel/trace"
	"golang.org/x/time/rate"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/report/spans"
	"github.com/holdfastdb/holdfast/proxy/internal/report/usage"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/observe/stage"
	"github.com/holdfastdb/holdfast/services/observe/telemetry"
)

// operation is a kind of call that has a record.
type operation struct {
	// name is "service/method", and the name of the span.
	name   string
	method api.Method // zero if package api does not list it
	// unary calls go to the slow log. An endless call lasts until its client ends it, so it is never slow.
	unary, endless bool
	// polled is set if Holdfast's own tools call it continually.
	polled bool
}

func newOperation(service, name string, unary bool) *operation {
	op := &operation{name: service + "/" + name, unary: unary, endless: name == "Observe"}
	if m := methodNamed(name); m.Service == service {
		op.method = m
	}
	op.polled = op.method.Polled || strings.HasPrefix(service, "holdfast.status.")
	return op
}

// record is the state of one client call from its arrival, and its context.
type record struct {
	stage.Record
	op *operation
	// x has the messages of a call that passes through encoded, and decoded those of any other.
	x       Request
	decoded struct{ request, response any }
	// responseBytes is the size of the response in x, which may have been freed by the end of the record.
	responseBytes int
	// outer is the record that the context had, if any: either that of the call that makes this one, which is
	// then also caller, or that of the transport, which has the waits before the request was received.
	outer  *stage.Record
	caller *record
	// received is when the request had been read and decoded.
	received stage.Time
	// span is nil unless the call is sampled. traceID is zero unless the call may be kept.
	span    trace.Span
	traceID trace.TraceID
	// now is the one reading of the wall clock by which the spans are dated.
	now time.Time
}

type recordKey struct{}

// Value implements context.Context.
func (r *record) Value(key any) any {
	if _, ok := key.(recordKey); ok {
		return r
	}
	return r.Record.Value(key)
}

// recordOf returns the record of a call, or nil.
func recordOf(ctx context.Context) *record {
	r, _ := ctx.Value(recordKey{}).(*record)
	return r
}

// recorder keeps a record of each call, and turns it into a trace, a slow log line and a load sample.
type recorder struct {
	config *Config
	// kept limits the traces of calls that were not sampled, by reason. It is nil if there are none.
	kept map[string]*rate.Limiter
}

// arrive starts the record of a call. The caller must pass it to finish.
func (rr *recorder) arrive(ctx context.Context, op *operation) *record {
	r := &record{op: op, outer: stage.From(ctx)}
	if r.outer != nil {
		r.caller, r.Began = recordOf(ctx), r.outer.Began
	}
	if r.outer == nil || r.caller != nil {
		r.Began = stage.Now()
	}
	r.Context = ctx
	if r.caller == nil || rr.config.Tracer == nil { // a trace shows the quick steps of a lock too, if it waits later
		r.DetailFrom = r.Began.Add(rr.config.SlowAfter / 10 * 9) // the rest is for the way to a node and back
	}
	return r
}

// receive records that the request has been received, and decides whether the call is sampled.
//
//nolint:contextcheck,nolintlint // the record is the context; nolintlint misses the effect on callers
func (rr *recorder) receive(r *record, request any) {
	r.received, r.decoded.request = stage.Now(), request
	if rr.config.Tracer != nil {
		rr.sample(r)
	}
}

// RootSampler is an optional interface of a tracer provider, which saves the spans that are not sampled.
type RootSampler interface {
	// SamplesCall decides whether a call of the client starts a trace with this ID.
	SamplesCall(id trace.TraceID, client string) bool
}

// sample gives the call its span if it is sampled, and otherwise the ID under which it may be kept.
func (rr *recorder) sample(r *record) {
	parent := r.parent()
	if !parent.IsSampled() && (r.caller != nil || r.routine()) {
		return
	}
	id := parent.TraceID()
	if !parent.IsValid() {
		binary.BigEndian.PutUint64(id[:8], rand.Uint64())
		binary.BigEndian.PutUint64(id[8:], rand.Uint64())
	}
	if rr.kept != nil {
		r.traceID = id
	}
	if parent.IsValid() || rr.config.Roots == nil || rr.config.Roots.SamplesCall(id, rr.sampledClient(r)) {
		r.span = rr.startSpan(r, parent.WithTraceID(id))
	}
	if r.sampled() {
		r.DetailFrom = 0
	}
}

// sampledClient identifies the client of a call for the limit on samples. That is its connection, or its host if it
// uses HTTP, because such clients often open a connection for each call.
func (rr *recorder) sampledClient(r *record) string {
	_, address := originOf(r, rr.config.Forwarders)
	if conn := connectionOf(r); conn != nil && conn.group != nil {
		if host, _, err := net.SplitHostPort(address); err == nil {
			return host
		}
	}
	return address
}

// parent returns the parent of the call's span, which is invalid if there is none.
func (r *record) parent() (none trace.SpanContext) {
	if r.caller != nil {
		return r.caller.spanContext()
	}
	if incoming := telemetry.Incoming(r); incoming != context.Context(r) {
		return trace.SpanContextFromContext(incoming)
	}
	return none
}

var serverKind = trace.WithSpanKind(trace.SpanKindServer)

// startSpan starts the call's server span, dated at its arrival. It returns nil if that is not sampled. A
// parent with only a trace ID starts that trace.
func (rr *recorder) startSpan(r *record, parent trace.SpanContext, more ...trace.SpanStartOption) trace.Span {
	r.now = time.Now()
	arrived := trace.WithTimestamp(spans.Writer{Now: r.now}.Date(r.Began))
	ctx := trace.ContextWithSpanContext(context.Background(), parent)
	_, span := rr.config.Tracer.Start(ctx, r.op.name, append(more, serverKind, arrived)...)
	if !span.SpanContext().IsSampled() {
		span.End()
		return nil
	}
	return span
}

// routine reports whether the call is one that an idle system makes: a poll by a backup or a migration, or a
// read by the console. Such a call starts no trace unless it is slow.
func (r *record) routine() bool {
	if r.polls() {
		return true
	}
	conn := connectionOf(r)
	return conn != nil && conn.unrecorded && !r.op.method.MayWrite
}

// polls reports whether the call is a poll. Backups and migrations poll the revision by reading the lowest key.
func (r *record) polls() bool {
	if r.op.method.ID != consensusv1.Method_METHOD_RANGE {
		return r.op.polled
	}
	key, end := api.MainRange(r.op.method.ID, r.x.call.Request, nil)
	return string(key) == usage.LowestKey && len(end) == 0
}

// response returns the encoded response of a call that has ended with err, or nil if there is none.
func (r *record) response(err error) []byte {
	if err != nil {
		return nil
	}
	return r.x.reply.Data
}

// spanContext returns the context of the call's span, or else of its caller's. It is invalid if there is neither.
func (r *record) spanContext() (none trace.SpanContext) {
	switch {
	case r == nil:
		return none
	case r.sampled():
		return r.span.SpanContext()
	case r.traceID.IsValid(): // there is no span yet, but a context needs its ID
		return trace.NewSpanContext(trace.SpanContextConfig{TraceID: r.traceID, SpanID: trace.SpanID(r.traceID[:8])})
	}
	return r.caller.spanContext()
}

// encodedSpan returns the span context for other services, or nil. A node gets that of a call that is not
// sampled too, for its slow log.
func (r *record) encodedSpan() []byte { return telemetry.EncodeSpanContext(r.spanContext()) }

func (r *record) sampled() bool { return r.span != nil }

// whole returns the stage of the whole call.
func (r *record) whole(ended stage.Time) stage.Stage {
	receive := stage.Stage{Name: stage.Receive, Start: r.Began, End: r.received}
	if r.caller == nil {
		receive.Children = r.outer.Stages()
	}
	return stage.Stage{
		Name: stage.Handle, Start: r.Began, End: ended, Children: append([]stage.Stage{receive}, r.Stages()...),
	}
}

// Unreceived reports a call of the named method that has failed before it reached the Chain.
func (e *Edge) Unreceived(ctx context.Context, method string, err error) {
	e.records.finish(e.records.arrive(ctx, newOperation(methodNamed(method).Service, method, true)), err)
}
