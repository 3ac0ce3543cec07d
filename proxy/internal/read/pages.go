package read

import (
	"context"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/read/budget"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
)

// Pages serves a RangeStream, and passes each message to send with its revision. Unless the range is small, the
// stream first waits for the memory that the node expects it to hold at a time, and keeps that until it ends.
func (r *Reader) Pages(ctx context.Context, call *calls.Call, conn budget.Connection, send func(*wire.Frame, int64) error) error {
	var withheld int64
	call.ResponseBytesMax = SmallBytesMax
	err := r.config.Calls.Stream(ctx, call, func(part *consensusv1.StreamPart) error {
		page := part.GetResponse()
		if withheld = part.GetTotalBytes(); withheld > 0 {
			return nil
		} else if len(page) <= SmallBytesMax {
			return send(&wire.Frame{Data: page}, part.GetRevision())
		}
		response := r.config.Responses.Adopt(page) // the node has underestimated the range, or runs an earlier release
		defer response.Release()
		return send(&wire.Frame{Pooled: response.Send(conn)}, part.GetRevision())
	})
	if err != nil || withheld == 0 {
		return err
	}
	response, err := r.config.Responses.Reserve(ctx, r.claim(ctx, call, withheld))
	if err != nil {
		return err
	}
	defer response.Release()
	call.ResponseBytesMax = 0
	return r.config.Calls.Stream(ctx, call, func(part *consensusv1.StreamPart) error {
		return send(&wire.Frame{Pooled: response.SendPage(conn, part.GetResponse())}, part.GetRevision())
	})
}
