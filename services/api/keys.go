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

// MainRange returns the range under which logs, statistics and traces list a key-value request. For a transaction that
// is its first write, or else its first read, or else its first comparison; see [Operations] for response. The results
// alias request. It looks at no other request, because those of the Auth service contain passwords.
func MainRange(method consensusv1.Method, request, response []byte) (key, end []byte) {
	switch method {
	case consensusv1.Method_METHOD_RANGE, consensusv1.Method_METHOD_RANGE_STREAM, consensusv1.Method_METHOD_DELETE_RANGE:
		return field(request, 1), field(request, 2)
	case consensusv1.Method_METHOD_PUT:
		return field(request, 1), nil
	case consensusv1.Method_METHOD_TXN:
		return mainRangeOfTxn(request, response)
	default:
		return nil, nil
	}
}

func mainRangeOfTxn(txn, response []byte) (key, end []byte) {
	for method, request := range Operations(txn, response) {
		if method != consensusv1.Method_METHOD_RANGE {
			return MainRange(method, request, nil)
		}
		if key == nil {
			key, end = MainRange(method, request, nil)
		}
	}
	if key == nil {
		return ComparedRange(field(txn, txnCompare))
	}
	return key, end
}

// ComparedRange returns the range of an encoded Compare.
func ComparedRange(compare []byte) (key, end []byte) {
	const keyField, rangeEndField = 3, 64
	return field(compare, keyField), field(compare, rangeEndField)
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
