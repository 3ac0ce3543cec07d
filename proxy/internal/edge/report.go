package edge

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"
	"golang.org/x/time/rate"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/report/spans"
	"github.com/holdfastdb/holdfast/proxy/internal/report/usage"
	"github.com/holdfastdb/holdfast/services/observe/stage"
	"github.com/holdfastdb/holdfast/services/observe/telemetry"
)

// The reasons for which a trace is kept although the call was not sampled. Each has its own rate limit, so
// that a client that repeats a mistake hides neither slow calls nor failures.
const (
	keptSlow     = "slow"
	keptFailed   = "failed"
	keptRejected = "rejected"
	keptLate     = "late"
)

// newKeptLimits returns the limit for each reason, or nil if the tracer, which may be nil, keeps no traces.
func newKeptLimits(tracer trace.Tracer) map[string]*rate.Limiter {
	if tracer == nil {
		return nil
	}
	if _, probe := tracer.Start(context.Background(), "probe", stage.Kept(keptSlow)); !probe.IsRecording() {
		return nil // the probe is never ended, and so never exported
	}
	limits := map[string]*rate.Limiter{}
	for _, reason := range []string{keptSlow, keptFailed, keptRejected, keptLate} {
		limits[reason] = rate.NewLimiter(stage.KeptPerSecond, stage.KeptBurst)
	}
	return limits
}

// report is what remains to be written about a call that has ended. It does not retain the call's messages.
type report struct {
	whole stage.Stage
	now   time.Time // see record.now
	// Each of span, line and sample is nil if the call does not go there.
	span   trace.Span
	line   func(context.Context, ...any)
	sample *usage.Sample
	// attrs are further attributes of the line.
	attrs         []any
	user, address string
}

// finish makes a call's trace, slow log line and load sample from its record, as far as it has them. It does not
// block. It returns the call's duration, and its trace if that is exported.
//
//nolint:contextcheck,nolintlint // the record is the context; nolintlint misses the effect on callers
func (rr *recorder) finish(r *record, err error) (took time.Duration, id trace.TraceID) {
	if r.received == 0 {
		rr.receive(r, nil)
	}
	ended := stage.Now()
	took = ended.Sub(r.Began)
	sample := rr.sampleCall(r, took, err)
	if sample != nil || err != nil || ended >= r.DetailFrom || r.Logged.Load() {
		id = rr.report(r, ended, sample, err)
	}
	return took, id
}

// report is the part of finish that most calls skip. sample may be nil.
func (rr *recorder) report(r *record, ended stage.Time, sample *usage.Sample, err error) (id trace.TraceID) {
	out, took := report{span: r.span, sample: sample}, ended.Sub(r.Began)
	err = r.asTimeout(err, took)
	if r.caller != nil {
		step := r.whole(ended)
		step.Name, step.Outcome, step.Exported = r.op.name, status.Code(err).String(), r.sampled()
		r.caller.Add(step)
		r.caller.Inherit(&r.Record)
	} else if slow := rr.config.Slow.Slow(took) && !r.op.endless; slow || err != nil || r.Logged.Load() {
		rr.keep(r, &out, took, slow, err)
	}
	if out.span != nil {
		id = out.span.SpanContext().TraceID()
		rr.describe(r, out.span, err)
	}
	switch {
	case out.span != nil, out.line != nil, out.sample != nil && rr.config.Usage.AmongSlowest(took) && !r.Empty():
		out.whole, out.now = r.whole(ended), r.now
		rr.writeSoon(r.Context, out, r.Incomplete.Load())
	case out.sample != nil:
		rr.addSample(r, out.sample)
	}
	return id
}

// keep gives the report of a slow or failed call its line and its span, within the rate limits. A trace that a
// slow log names is always kept, because that log has its own limit.
func (rr *recorder) keep(r *record, out *report, took time.Duration, slow bool, err error) {
	if slow && r.op.unary {
		method, request := r.loggedRequest()
		out.line = rr.config.Slow.Reserve(took, "/"+r.op.name, method, request, r.response(err))
		out.attrs = r.logAttrs(err)
	}
	if rr.kept == nil || r.op.endless && r.Err() != nil && !r.Logged.Load() {
		return
	}
	logged := out.line != nil || r.Logged.Load()
	reason := keptSlow
	if stage.ServerFault(err) {
		reason = keptFailed
	} else if err != nil && !slow && !logged {
		reason = keptRejected
	}
	switch {
	case out.span != nil: // so that one search finds all such calls, whether they were sampled or not
		out.span.SetAttributes(attribute.String(stage.KeptAttribute, reason))
		return
	case logged:
	case r.routine():
		return
	case slow && !r.op.unary && rr.kept[keptSlow].Allow():
	case err == nil, !rr.kept[errorLimit(err)].Allow():
		return
	}
	parent := r.parent()
	if !parent.IsValid() { // a node may have logged this trace ID
		parent = parent.WithTraceID(r.traceID)
	}
	out.span = rr.startSpan(r, parent, stage.Kept(reason))
}

// errorLimit returns the reason whose limit applies to a call with an error.
func errorLimit(err error) string {
	if stage.ServerFault(err) {
		return keptFailed
	}
	return keptRejected
}

// asTimeout returns the error of a call that has taken so long, with a cancellation at its deadline replaced by a
// timeout. The client's timer starts before the server's, so its cancellation often arrives first.
func (r *record) asTimeout(err error, took time.Duration) error {
	if status.Code(err) != codes.Canceled {
		return err
	}
	if deadline, ok := r.Deadline(); ok && time.Until(deadline) < took/10 {
		return status.FromContextError(context.DeadlineExceeded).Err()
	}
	return err
}

// loggedRequest returns the encoded request, and the method by which the slow log finds its key. The name of a
// lock or an election is in the same field as the key of a put.
func (r *record) loggedRequest() (method consensusv1.Method, request []byte) {
	message, ok := r.decoded.request.(proto.Message)
	if !ok {
		return r.op.method.ID, r.x.call.Request
	}
	if _, named := message.(interface{ GetName() []byte }); named {
		method = consensusv1.Method_METHOD_PUT
	}
	request, _ = proto.Marshal(message) // it has just been decoded
	return method, request
}

func (r *record) logAttrs(err error) []any {
	attrs := []any{"code", status.Code(err).String()}
	if err == nil && r.x.call.Method != 0 {
		attrs = append(attrs, "response_bytes", r.responseBytes)
	}
	if client, ok := peer.FromContext(r); ok {
		attrs = append(attrs, "remote", client.Addr.String())
	}
	return attrs
}

// describe adds the call's messages and outcome to its span.
func (rr *recorder) describe(r *record, span trace.Span, err error) {
	shown, x := rr.config.TraceKeys, &r.x
	attrs := slices.Concat(telemetry.RPCAttributes(r.op.name), shown.Decoded(r.decoded.request),
		shown.Decoded(r.decoded.response))
	if method := x.call.Method; method != 0 {
		attrs = append(attrs, shown.Request(method, x.call.Request, r.response(err))...)
		if err == nil && r.op.unary {
			attrs = append(attrs, spans.Response(method, x.reply.Data, r.responseBytes, x.reply.Revision)...)
		}
	}
	if x.call.Method == consensusv1.Method_METHOD_TXN {
		received := trace.WithTimestamp(spans.Writer{Now: r.now}.Date(r.received))
		shown.List(span, "write", spans.WrittenKeys(x.call.Request, r.response(err)), received)
	}
	var login pb.AuthenticateRequest // only an accepted name is certain not to be a mistyped password
	loggedIn := x.call.Method == consensusv1.Method_METHOD_AUTHENTICATE && err == nil
	if loggedIn && proto.Unmarshal(x.call.Request, &login) == nil {
		attrs = append(attrs, spans.Client(login.GetName(), "")...)
	}
	span.SetAttributes(attrs...)
	spans.SetOutcome(span, err)
}

// writeSoon writes a report once the user of ctx is known and, if the record is incomplete, a node has had the
// time to add its stages. Usually that is at once.
func (rr *recorder) writeSoon(ctx context.Context, out report, incomplete bool) {
	_, out.address = originOf(ctx, rr.config.Forwarders)
	credentials := credentialsOf(ctx, connectionOf(ctx))
	rr.config.Rights.WithUser(ctx, credentials, func(user string) { //nolint:contextcheck // the call has ended
		out.user = user
		if incomplete {
			time.AfterFunc(rr.config.Topology.Timing().Of(calls.ExplainWithin), func() { rr.writeReport(&out) })
		} else {
			rr.writeReport(&out)
		}
	})
}

func (rr *recorder) writeReport(out *report) {
	whole := out.whole.Settled()
	longest, took := whole.Longest()
	writer := spans.Writer{
		Tracer: rr.config.Tracer, Others: rr.config.Others, Keys: rr.config.TraceKeys,
		Member: rr.memberOf, Now: out.now,
	}
	var exported trace.SpanContext
	if out.span != nil {
		exported = out.span.SpanContext()
		out.span.SetAttributes(spans.Client(out.user, out.address)...)
		writer.End(out.span, &whole, longest, took)
	}
	if out.line != nil {
		attrs := slices.Concat(out.attrs, stage.LogAttrs(longest.Name, rr.memberOf(longest), took))
		out.line(trace.ContextWithSpanContext(context.Background(), exported), attrs...)
	}
	if sample := out.sample; sample != nil {
		sample.Client.User, sample.Trace, sample.LongestStage = out.user, exported.TraceID(), writer.Label(longest)
		rr.config.Usage.Add(time.Now(), *sample)
	}
}

// memberOf returns the name of the process that a stage belongs to.
func (rr *recorder) memberOf(s *stage.Stage) string {
	if s.Member == 0 {
		return stage.AttributeText(cmp.Or(s.Instance, rr.config.Name))
	}
	state, _ := rr.config.Topology.State()
	for i := range state.Members {
		if m := &state.Members[i]; m.ID == s.Member && m.Name != "" {
			return stage.AttributeText(m.Name)
		}
	}
	return strconv.FormatUint(s.Member, 16)
}
