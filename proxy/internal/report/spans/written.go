package spans

import (
	"iter"

	"google.golang.org/protobuf/encoding/protowire"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/api"
)

// The field numbers of TxnRequest, TxnResponse and ResponseOp.
const (
	txnSuccess   protowire.Number = 2
	txnFailure   protowire.Number = 3
	txnSucceeded protowire.Number = 2
	txnResponses protowire.Number = 3
	responseTxn  protowire.Number = 4
)

// nestingMax limits the depth to which WrittenKeys follows nested transactions.
const nestingMax = 16

// WrittenKeys yields the keys that an encoded transaction has put or deleted, and the start of each deleted range.
// Where the response, which may be nil, does not say which branch ran, it yields the keys of both.
func WrittenKeys(request, response []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) { eachWritten(request, response, nestingMax, yield) }
}

func eachWritten(txn, response []byte, depth int, yield func([]byte) bool) bool {
	ran := txnFailure
	if wire.PeekVarint(response, txnSucceeded) != 0 {
		ran = txnSuccess
	}
	nested := nestedResponses(response)
	visit := func(kind protowire.Number, request []byte) bool {
		switch method := operations[kind]; method {
		case consensusv1.Method_METHOD_PUT, consensusv1.Method_METHOD_DELETE_RANGE:
			key, _ := api.FirstRange(method, request)
			return yield(key)
		case consensusv1.Method_METHOD_TXN:
			var inner []byte
			if len(nested) > 0 {
				inner = nested[0]
				nested = nested[1:]
			}
			return depth == 0 || eachWritten(request, inner, depth-1, yield)
		default:
			return true
		}
	}
	return wire.EachBytes(txn, func(list protowire.Number, op []byte) bool {
		mayHaveRun := list == ran || response == nil && list == txnSuccess
		return !mayHaveRun || wire.EachBytes(op, visit)
	})
}

// nestedResponses returns the responses of the transactions directly within a transaction.
func nestedResponses(response []byte) (nested [][]byte) {
	wire.EachBytes(response, func(field protowire.Number, op []byte) bool {
		return field != txnResponses || wire.EachBytes(op, func(kind protowire.Number, inner []byte) bool {
			if kind == responseTxn {
				nested = append(nested, inner)
			}
			return true
		})
	})
	return nested
}
