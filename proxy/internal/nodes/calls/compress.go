package calls

import (
	"bytes"
	"fmt"

	"google.golang.org/protobuf/proto"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/data/compression"
)

// requestCompressor compresses the writes of one stream as one frame. The size of a batch says how much its values resemble
// the earlier ones, so while auth is enabled the frame holds the writes of only one caller.
type requestCompressor struct {
	encoder compression.Encoder
	// owner is the caller of the first write, if started is set. mixed is set once the frame may have another caller's.
	owner          *consensusv1.Credentials
	started, mixed bool
}

// admits reports whether the request of a call may join the frame.
func (c *requestCompressor) admits(call *consensusv1.Call) bool {
	if method := call.GetMethod(); method != consensusv1.Method_METHOD_PUT && method != consensusv1.Method_METHOD_TXN {
		return false
	}
	if !c.started {
		c.owner, c.started = proto.CloneOf(call.GetCredentials()), true
	}
	own := !c.mixed && proto.Equal(c.owner, call.GetCredentials())
	if api.AuthVersion(call.GetMinAuthVersion()).Enabled() {
		return own
	}
	c.mixed = !own
	return true
}

// compress moves the values that a batch writes into its compressed part, if that is worth trying. It modifies
// the calls. Other requests and all credentials stay as they are, so that no secret shares a frame with a client's data.
func (c *requestCompressor) compress(batch *consensusv1.CallBatch) error {
	var writes []*consensusv1.Call
	size := 0
	for _, call := range batch.GetCalls() {
		if c.admits(call) {
			writes, size = append(writes, call), size+len(call.GetRequest())
		}
	}
	if !c.encoder.Wants(size) {
		return nil
	}
	requests := make([][]byte, len(writes))
	for i, call := range writes {
		requests[i], call.RequestBytes, call.Request = call.GetRequest(), uint32(len(call.GetRequest())), nil
	}
	compressed, err := c.encoder.Encode(requests...)
	if err != nil {
		return fmt.Errorf("calls: compress requests: %w", err)
	}
	batch.CompressedRequests = bytes.Clone(compressed) // gRPC may hold it after Send has returned
	return nil
}
