package calls

import (
	"bytes"
	"fmt"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/compression"
)

// compressRequests moves the values that a batch writes into its compressed part, if that is worth trying. It modifies
// the calls. Other requests and all credentials stay as they are, so that no secret shares a frame with a client's data.
func compressRequests(encoder *compression.Encoder, batch *consensusv1.CallBatch) error {
	var writes []*consensusv1.Call
	size := 0
	for _, call := range batch.GetCalls() {
		if method := call.GetMethod(); method == consensusv1.Method_METHOD_PUT || method == consensusv1.Method_METHOD_TXN {
			writes, size = append(writes, call), size+len(call.GetRequest())
		}
	}
	if !encoder.Wants(size) {
		return nil
	}
	requests := make([][]byte, len(writes))
	for i, call := range writes {
		requests[i], call.RequestBytes, call.Request = call.GetRequest(), uint32(len(call.GetRequest())), nil
	}
	compressed, err := encoder.Encode(requests...)
	if err != nil {
		return fmt.Errorf("calls: compress requests: %w", err)
	}
	batch.CompressedRequests = bytes.Clone(compressed) // gRPC may hold it after Send has returned
	return nil
}
