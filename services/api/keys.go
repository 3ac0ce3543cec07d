package api

import (
	"google.golang.org/protobuf/encoding/protowire"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/api/protofield"
)

// This file finds the key of an encoded request and the prefix under which statistics count a key.

// prefixBytesMax limits a prefix, and with it the memory of statistics.
const prefixBytesMax = 128

// KeyPrefix returns key up to and including its depth-th separator, '/' or ':', or its last one if it has
// fewer. A leading separator does not count. A key without one is its own prefix. The result has at
// most 128 bytes.
func KeyPrefix[K string | []byte](key K, depth int) K {
	key = key[:min(len(key), prefixBytesMax)]
	end := len(key)
	for i := 1; i < len(key) && depth > 0; i++ {
		if key[i] == '/' || key[i] == ':' {
			end, depth = i+1, depth-1
		}
	}
	return key[:end]
}

// FirstRange returns the range of a key-value request, or the first range of a transaction. The results
// alias request. It looks at no other request, because those of the Auth service contain passwords.
func FirstRange(method consensusv1.Method, request []byte) (key, end []byte) {
	switch method {
	case consensusv1.Method_METHOD_RANGE, consensusv1.Method_METHOD_RANGE_STREAM, consensusv1.Method_METHOD_DELETE_RANGE:
		return field(request, 1), field(request, 2)
	case consensusv1.Method_METHOD_PUT:
		return field(request, 1), nil
	case consensusv1.Method_METHOD_TXN:
		return firstOfTxn(request)
	default:
		return nil, nil
	}
}

// firstOfTxn returns the first range in an encoded transaction. The literals are protobuf field numbers of
// TxnRequest, Compare and RequestOp.
func firstOfTxn(txn []byte) (key, end []byte) {
	for len(txn) > 0 { // once per level of nesting
		if compare := field(txn, 1); compare != nil {
			return field(compare, 3), field(compare, 64)
		}
		op := field(txn, 2)
		if op == nil {
			op = field(txn, 3)
		}
		for i, method := range []consensusv1.Method{consensusv1.Method_METHOD_RANGE, consensusv1.Method_METHOD_PUT, consensusv1.Method_METHOD_DELETE_RANGE} {
			if request := field(op, protowire.Number(i+1)); request != nil {
				return FirstRange(method, request)
			}
		}
		txn = field(op, 4)
	}
	return nil, nil
}

// field returns the first length-delimited field with the given number that is not empty, or nil.
func field(message []byte, wanted protowire.Number) []byte {
	for f := range protofield.All(message) { //nolint:errcheck // a malformed field ends the loop
		if f.Number == wanted && len(f.Bytes) > 0 {
			return f.Bytes
		}
	}
	return nil
}
