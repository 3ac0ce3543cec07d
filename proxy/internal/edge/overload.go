package edge

import (
	"context"
	"errors"
	"hash/fnv"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/routing"
	"github.com/holdfastdb/holdfast/proxy/internal/read/budget"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/fair"
)

const (
	// WriteCapacity is the cost of the writes that a proxy has in flight. A write costs its size plus writeCost, so the
	// capacity is about 1,800 small writes. It is low because the log is first come, first served: a write waits for all that
	// are already in flight.
	WriteCapacity = 4 << 20
	writeCost     = 2 << 10
	// answerBytesMax is the largest response to a read of several keys that needs no reservation. A read of one key can
	// be as large.
	answerBytesMax = 1 << 20
	// restartsMax limits how often a large read starts again after its node has failed.
	restartsMax = 3
)

// clientOf identifies the client of a call in fair queues: by its user or certificate, and by its connection.
func (e *Edge) clientOf(ctx context.Context, credentials *consensusv1.Credentials) fair.Client {
	hash := func(text string) uint64 {
		h := fnv.New64a()
		_, _ = h.Write([]byte(text)) // never fails
		return h.Sum64()
	}
	identity, address := e.originOf(ctx)
	if user := e.config.Rights.KnownUser(ctx, credentials); user != "" {
		identity = user
	}
	if identity == "" {
		identity = address
	}
	return fair.Client{Identity: hash(identity), Connection: hash(address)}
}

// keys serves a call of the KV service that reads or writes keys. In those, only reads have no server timeout.
func (e *Edge) keys(ctx context.Context, call *calls.Call) (*consensusv1.Answer, error) {
	if !call.NoServerTimeout {
		return e.write(ctx, call)
	}
	if call.Large || call.Method == consensusv1.Method_METHOD_TXN {
		e.limitResponse(ctx, call)
	}
	return e.config.Calls.Do(ctx, call)
}

// limitResponse makes a large response to the read wait for its client's share of the read budget.
func (e *Edge) limitResponse(ctx context.Context, call *calls.Call) {
	call.Client, call.ResponseBytesMax = e.clientOf(ctx, call.Credentials), answerBytesMax
}

// write sends a write when it is its client's turn. It waits for at most half of its timeout, and leaves the rest to the node.
func (e *Edge) write(ctx context.Context, call *calls.Call) (*consensusv1.Answer, error) {
	writes := e.config.Writes
	cost := min(int64(len(call.Request)+writeCost), writes.Capacity()/2)
	if !writes.TryAcquire(cost) {
		call.Began = time.Now()
		claim := fair.Claim{
			Client: e.clientOf(ctx, call.Credentials), Cost: cost, HeldBytes: len(call.Request), Timeout: e.config.Calls.AdmissionTimeout(ctx),
		}
		if err := writes.Acquire(ctx, claim); err != nil {
			return nil, err
		}
	}
	defer writes.Release(cost)
	return e.config.Calls.Do(ctx, call)
}

// errUnderestimated ends a fetch whose response turned out to need more memory than is free.
var errUnderestimated = errors.New("the response is larger than its reservation")

// readLarge repeats a read whose response has about the given size, too large for an answer. Nodes hold nothing for the read
// while it waits for memory.
func (e *Edge) readLarge(ctx context.Context, call *calls.Call, bytes int64) (reply, error) {
	for restarts := 0; ; {
		response, err := e.config.Responses.Reserve(ctx, fair.Claim{Client: call.Client, Cost: bytes, HeldBytes: len(call.Request)})
		if err != nil {
			return reply{}, err
		}
		f := fetch{into: response}
		if err = e.fetch(ctx, *call, &f); err == nil {
			return reply{revision: f.revision, large: response}, nil
		}
		response.Release()
		switch code := status.Code(err); {
		case errors.Is(err, errUnderestimated):
			bytes = f.total
		case code == codes.Unimplemented: // the node runs an earlier release
			call.ResponseBytesMax = 0
			return e.ask(ctx, call, e.config.Calls.Do)
		case code == codes.Unavailable && f.begun && restarts < restartsMax:
			restarts++
		default:
			return reply{}, err
		}
	}
}

// fetch is one attempt to read a response in parts.
type fetch struct {
	into                      *budget.Response
	begun                     bool
	revision, total, received int64
	term                      uint64
}

func (e *Edge) fetch(ctx context.Context, call calls.Call, f *fetch) error {
	route := func(table *routing.Table) []string { return table.Endpoints(call.Class) }
	if call.Class == routing.Spread {
		route = (*routing.Table).Spare
	}
	if call.Class != routing.Serializable {
		call.Class = routing.Linearizable
	}
	if err := e.config.Calls.Stream(ctx, &call, route, f.take); err != nil {
		return err
	}
	if f.received == 0 || f.received != f.total {
		return status.Errorf(codes.Internal, "holdfast: a node sent %d bytes of a response of %d", f.received, f.total)
	}
	if highest := e.config.Topology.RaiseTerm(f.term); highest > f.term {
		f.into.Append(wire.WithTerm(nil, highest))
	}
	return nil
}

// take is a calls.Sink.
func (f *fetch) take(part *consensusv1.StreamPart) error {
	data := part.GetResponse()
	if f.begun = true; len(data) == 0 {
		return nil
	}
	if f.received == 0 {
		f.revision, f.total, f.term = part.GetRevision(), part.GetTotalBytes(), wire.ResponseTerm(data)
		if f.total > wire.MessageBytesMax {
			return status.Error(codes.ResourceExhausted, "holdfast: the response exceeds the maximum message size: request less data at a time")
		}
		if !f.into.Resize(f.total) {
			return errUnderestimated
		}
	}
	f.received += int64(len(data))
	f.into.Append(data)
	return nil
}
