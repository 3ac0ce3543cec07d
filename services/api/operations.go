package api

import (
	"iter"

	"google.golang.org/protobuf/encoding/protowire"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/api/protofield"
)

// The field numbers of TxnRequest, TxnResponse, RequestOp and ResponseOp.
const (
	txnCompare, txnSuccess, txnFailure protowire.Number = 1, 2, 3
	txnSucceeded, txnResponses         protowire.Number = 2, 3
	opRange, opPut, opDelete, opTxn    protowire.Number = 1, 2, 3, 4
)

// nestingMax limits the depth to which Operations follows nested transactions.
const nestingMax = 16

// Operation returns the method and the request of an encoded RequestOp, or nothing if it is empty or malformed.
func Operation(op []byte) (consensusv1.Method, []byte) {
	for f := range protofield.All(op) { //nolint:errcheck // a malformed field ends the loop
		switch f.Number { //nolint:exhaustive // the constants of protowire are limits, not fields
		case opRange:
			return consensusv1.Method_METHOD_RANGE, f.Bytes
		case opPut:
			return consensusv1.Method_METHOD_PUT, f.Bytes
		case opDelete:
			return consensusv1.Method_METHOD_DELETE_RANGE, f.Bytes
		case opTxn:
			return consensusv1.Method_METHOD_TXN, f.Bytes
		}
	}
	return consensusv1.Method_METHOD_UNSPECIFIED, nil
}

// Operations yields the method and the request of each read, put and deletion that an encoded transaction has run,
// including nested ones. Where the encoded response, which may be nil, does not say which branch ran, it yields both.
func Operations(txn, response []byte) iter.Seq2[consensusv1.Method, []byte] {
	return func(yield func(consensusv1.Method, []byte) bool) { eachOperation(txn, response, nestingMax, yield) }
}

func eachOperation(txn, response []byte, depth int, yield func(consensusv1.Method, []byte) bool) bool {
	ran := txnFailure
	if protofield.Find(response, txnSucceeded, protowire.VarintType).Int != 0 {
		ran = txnSuccess
	}
	nested := nestedResponses(response)
	for f := range protofield.All(txn) { //nolint:errcheck // a malformed field ends the loop
		if mayHaveRun := f.Number == ran || response == nil && f.Number == txnSuccess; !mayHaveRun {
			continue
		}
		switch method, request := Operation(f.Bytes); method {
		case consensusv1.Method_METHOD_UNSPECIFIED:
		case consensusv1.Method_METHOD_TXN:
			var inner []byte
			if len(nested) > 0 {
				inner, nested = nested[0], nested[1:]
			}
			if depth > 0 && !eachOperation(request, inner, depth-1, yield) {
				return false
			}
		default:
			if !yield(method, request) {
				return false
			}
		}
	}
	return true
}

// nestedResponses returns the responses of the transactions directly within a transaction.
func nestedResponses(response []byte) (nested [][]byte) {
	for f := range protofield.All(response) { //nolint:errcheck // a malformed field ends the loop
		if f.Number != txnResponses {
			continue
		}
		if inner := protofield.FindBytes(f.Bytes, opTxn); inner != nil {
			nested = append(nested, inner)
		}
	}
	return nested
}
