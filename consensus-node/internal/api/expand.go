package api

import (
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/data/compression"
)

// expandRequests moves the compressed requests of a batch back into its calls. It must see every batch of the
// stream in order, and the stream must end after an error.
func expandRequests(decoder *compression.Decoder, batch *consensusv1.CallBatch) error {
	size := 0
	for _, call := range batch.GetCalls() {
		size += int(call.GetRequestBytes())
	}
	if size == 0 && len(batch.GetCompressedRequests()) == 0 {
		return nil
	}
	requests, err := decoder.Decode(batch.GetCompressedRequests(), size)
	if err != nil {
		return err
	}
	for _, call := range batch.GetCalls() {
		if n := call.GetRequestBytes(); n > 0 {
			call.Request, call.RequestBytes, requests = requests[:n:n], 0, requests[n:]
		}
	}
	return nil
}
