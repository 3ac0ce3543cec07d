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
func (r *Reader) readLarge(ctx context.Context, call *calls.Call, bytes int64) (Reply, error) {
	for restarts := 0; ; {
		response, err := r.config.Responses.Reserve(ctx, r.claim(ctx, call, bytes))
		if err != nil {
			return Reply{}, err
		}
		f := fetch{into: response, memory: r.config.Responses.Memory(), withCurrentTerm: r.withCurrentTerm}
		if err = r.fetch(ctx, call, &f); err == nil {
			return Reply{Revision: f.revision, Charged: response}, nil
		}
		response.Release()
		switch code := status.Code(err); {
		case errors.Is(err, errUnderestimated):
			bytes = f.total
		case code == codes.Unavailable && f.begun && restarts < restartsMax:
			restarts++
		default:
			return Reply{}, err
		}
	}
}

// fetch is one attempt to read a response in parts.
type fetch struct {
	into                      *Response
	memory                    *memory.Budget
	begun                     bool
	revision, total, received int64
	withCurrentTerm           func(response []byte) []byte
}

func (r *Reader) fetch(ctx context.Context, call *calls.Call, f *fetch) error {
	if err := r.config.Calls.Stream(ctx, call, f.take); err != nil {
		return err
	}
	if f.received == 0 || f.received != f.total {
		return status.Errorf(codes.Internal, "holdfast: a node sent %d bytes of a response of %d", f.received, f.total)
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
		data = f.withCurrentTerm(data)
		f.revision = part.GetRevision()
		f.total = part.GetTotalBytes()
		if f.total > wire.MessageBytesMax {
			return status.Error(codes.ResourceExhausted, "holdfast: the response exceeds the maximum message size: request less data at a time")
		}
		if err := memory.FitsEver(f.memory, f.total); err != nil {
			return err
		}
		if !f.into.Resize(f.total) {
			return errUnderestimated
		}
		if err := memory.FitsNow(f.memory, f.total); err != nil {
			return err
		}
	}
	f.received += int64(len(part.GetResponse()))
	f.into.Append(data)
	return nil
}
