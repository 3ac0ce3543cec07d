package edge

import (
	"context"
	"net"
	"slices"
	"time"

	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/report/usage"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/api"
)

// keyBytesMax limits the bytes of a key that a load sample copies. usage.Recorder keeps fewer.
const keyBytesMax = 512

// rangeOf returns copies of the start of the call's key and range end, so that a sample does not retain the
// request. response may be nil.
func rangeOf(call *calls.Call, response []byte) (key, end []byte) {
	key, end = api.MainRange(call.Method, call.Request, response)
	return slices.Clone(key[:min(len(key), keyBytesMax)]), slices.Clone(end[:min(len(end), keyBytesMax)])
}

// sampleCall returns the load sample of a finished call, without its user, or nil if the call is not sampled.
// Polls never are, because they would be all that an idle cluster with a backup shows.
func (rr *recorder) sampleCall(r *record, took time.Duration, err error) *usage.Sample {
	x := &r.x
	if !r.op.unary || x.call.Method == 0 {
		return nil
	}
	bytes := len(x.call.Request)
	if err == nil {
		bytes += r.responseBytes
	}
	weight := rr.config.Usage.Weight(bytes, took)
	if weight == 0 || r.polls() {
		return nil
	}
	client, recorded := rr.usageClient(r)
	if !recorded {
		return nil
	}
	sample := &usage.Sample{
		Client: client, Bytes: bytes, Weight: weight, Method: r.op.method.Name, Took: took, Code: status.Code(err),
	}
	sample.Key, sample.RangeEnd = rangeOf(&x.call, r.response(err))
	return sample
}

// sampleMessage adds a message that a stream is about to send to the load statistics, if it is sampled. key
// may be nil.
func (rr *recorder) sampleMessage(ctx context.Context, frame *wire.Frame, key []byte) {
	bytes := frame.Size()
	if weight := rr.config.Usage.Weight(bytes, 0); weight > 0 {
		if client, recorded := rr.usageClient(ctx); recorded {
			rr.addSample(ctx, &usage.Sample{Client: client, Key: key, Bytes: bytes, Weight: weight})
		}
	}
}

// addSample adds the user of ctx to a sample and records it.
func (rr *recorder) addSample(ctx context.Context, sample *usage.Sample) {
	rr.config.Rights.WithUser(ctx, credentialsOf(ctx, connectionOf(ctx)), func(user string) {
		sample.Client.User = user
		rr.config.Usage.Add(time.Now(), *sample)
	})
}

// usageClient returns the client of ctx without its user. recorded is false for the console.
func (rr *recorder) usageClient(ctx context.Context) (client usage.Client, recorded bool) {
	if conn := connectionOf(ctx); conn != nil && conn.unrecorded {
		return client, false
	}
	client.Certificate, client.Address = originOf(ctx, rr.config.Forwarders)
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
		if client, recorded := e.records.usageClient(ctx); recorded {
			client.User = e.config.Rights.KnownUser(ctx, credentialsOf(ctx, connectionOf(ctx)))
			stream.EachWatch(func(key string, lag uint64) { visit(client, key, lag) })
		}
	}
}
