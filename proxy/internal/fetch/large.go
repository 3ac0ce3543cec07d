package fetch

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/memory"
)

// restartsMax limits how often a large read starts again after its node has failed.
const restartsMax = 3

// errUnderestimated ends a fetch whose response turned out to need more memory than is free.
var errUnderestimated = errors.New("the response is larger than its reservation")

// readLarge repeats a read of keys whose response has about the given size. Nodes hold nothing for the read
// while it waits for memory.
func (f *Fetcher) readLarge(ctx context.Context, call *calls.Call, bytes int64) (Reply, error) {
	for restarts := 0; ; {
		response, err := f.config.Responses.Reserve(ctx, f.claim(ctx, call, bytes))
		if err != nil {
			return Reply{}, err
		}
		t := transfer{into: response, memory: f.config.Responses.Memory(), withCurrentTerm: f.withCurrentTerm}
		if err = f.fetch(ctx, call, &t); err == nil {
			return Reply{Revision: t.revision, Charged: response}, nil
		}
		response.Release()
		switch code := status.Code(err); {
		case errors.Is(err, errUnderestimated):
			bytes = t.total
		case code == codes.Unavailable && t.begun && restarts < restartsMax:
			restarts++
		default:
			return Reply{}, err
		}
	}
}

// transfer is one attempt to read a response in parts.
type transfer struct {
	into                      *Response
	memory                    *memory.Budget
	begun                     bool
	revision, total, received int64
	withCurrentTerm           func(response []byte) []byte
}

func (f *Fetcher) fetch(ctx context.Context, call *calls.Call, t *transfer) error {
	if err := f.config.Calls.Stream(ctx, call, t.take); err != nil {
		return err
	}
	if t.received == 0 || t.received != t.total {
		return status.Errorf(codes.Internal, "holdfast: a node sent %d bytes of a response of %d", t.received, t.total)
	}
	return nil
}

// take is a calls.Sink.
func (t *transfer) take(part *consensusv1.StreamPart) error {
	data := part.GetResponse()
	if t.begun = true; len(data) == 0 {
		return nil
	}
	if t.received == 0 {
		data = t.withCurrentTerm(data)
		t.revision = part.GetRevision()
		t.total = part.GetTotalBytes()
		if t.total > wire.MessageBytesMax {
			return status.Error(codes.ResourceExhausted, "holdfast: the response exceeds the maximum message size: request less data at a time")
		}
		if err := memory.FitsEver(t.memory, t.total); err != nil {
			return err
		}
		if !t.into.Resize(t.total) {
			return errUnderestimated
		}
		if err := memory.FitsNow(t.memory, t.total); err != nil {
			return err
		}
	}
	t.received += int64(len(part.GetResponse()))
	t.into.Append(data)
	return nil
}
