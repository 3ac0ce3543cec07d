package spans

import (
	"iter"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/api"
)

// WrittenKeys yields the keys that an encoded transaction has put or deleted, and the start of each deleted range.
// See api.Operations for response.
func WrittenKeys(txn, response []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for method, request := range api.Operations(txn, response) {
			key, _ := api.MainRange(method, request, nil)
			if method != consensusv1.Method_METHOD_RANGE && !yield(key) {
				return
			}
		}
	}
}
