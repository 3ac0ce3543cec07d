package edge

import (
	"context"
	"net"
	"slices"
	"time"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/report/usage"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/keys"
	"github.com/holdfastdb/holdfast/services/methods"
)

// keyBytesMax limits the bytes of a key that a load sample copies. usage.Recorder keeps fewer.
const keyBytesMax = 512

// rangeOf returns copies of the start of the call's key and range end, so that a sample does not retain the
// request.
func rangeOf(call *calls.Call) (key, end []byte) {
	key, end = keys.First(call.Method, call.Request)
	return slices.Clone(key[:min(len(key), keyBytesMax)]), slices.Clone(end[:min(len(end), keyBytesMax)])
}

// sampleCall adds a finished unary call to the load statistics, if it is sampled.
func (e *Edge) sampleCall(ctx context.Context, x *Request, took time.Duration, err error) {
	bytes := len(x.call.Request)
	if err == nil {
		bytes += x.Size()
	}
	weight := e.config.Usage.Weight(bytes, took)
	if weight == 0 {
		return
	}
	method := methods.ByID(x.call.Method)
	sample := &usage.Sample{Bytes: bytes, Weight: weight, Method: method.Name, Took: took, Code: status.Code(err)}
	sample.Key, sample.RangeEnd = rangeOf(&x.call)
	if method.Polled || readsRevision(x.call.Method, sample) {
		return // such calls would be all that an idle cluster with a backup shows
	}
	if span := trace.SpanContextFromContext(ctx); span.IsSampled() {
		sample.Trace = span.TraceID()
	}
	e.record(ctx, sample)
}

// readsRevision reports whether a call reads only the lowest key, which is how backups and migrations poll the revision.
func readsRevision(method consensusv1.Method, sample *usage.Sample) bool {
	return method == consensusv1.Method_METHOD_RANGE && string(sample.Key) == usage.LowestKey && len(sample.RangeEnd) == 0
}

// sampleMessage adds a message that a stream is about to send to the load statistics, if it is sampled. key
// may be nil.
func (e *Edge) sampleMessage(ctx context.Context, frame *wire.Frame, key []byte) {
	bytes := frame.Size()
	if weight := e.config.Usage.Weight(bytes, 0); weight > 0 {
		e.record(ctx, &usage.Sample{Key: key, Bytes: bytes, Weight: weight})
	}
}

// record adds the client of ctx to a sample and records it, unless the console made the call.
func (e *Edge) record(ctx context.Context, sample *usage.Sample) {
	var recorded bool
	if sample.Client, recorded = e.usageClient(ctx); !recorded {
		return
	}
	e.config.Rights.WithUser(ctx, credentialsOf(ctx, connectionOf(ctx)), func(user string) {
		sample.Client.User = user
		e.config.Usage.Add(time.Now(), *sample)
	})
}

// usageClient returns the client of ctx without its user. recorded is false for the console.
func (e *Edge) usageClient(ctx context.Context) (client usage.Client, recorded bool) {
	if conn := connectionOf(ctx); conn != nil && conn.unrecorded {
		return client, false
	}
	client.Certificate, client.Address = e.originOf(ctx)
	if host, _, err := net.SplitHostPort(client.Address); err == nil {
		client.Address = host
	}
	return client, true
}

// HasWatchStreams implements usage.Watches.
func (e *Edge) HasWatchStreams() bool { return e.config.Watches.HasStreams() }

// EachWatch implements usage.Watches.
func (e *Edge) EachWatch(visit func(client usage.Client, key string, lag uint64)) {
	for _, stream := range e.config.Watches.Streams() {
		ctx := stream.Context()
		if client, recorded := e.usageClient(ctx); recorded {
			client.User = e.config.Rights.KnownUser(ctx, credentialsOf(ctx, connectionOf(ctx)))
			stream.EachWatch(func(key string, lag uint64) { visit(client, key, lag) })
		}
	}
}
