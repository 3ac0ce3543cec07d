package wire

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/holdfastdb/holdfast/services/api/protofield"
)

// Field numbers of the etcdserverpb request fields that affect how a call is routed.
const (
	alarmAction            protowire.Number = 1
	compactRevision        protowire.Number = 1
	compactPhysical        protowire.Number = 2
	rangeEnd               protowire.Number = 2
	rangeSerializable      protowire.Number = 7
	memberListLinearizable protowire.Number = 1
	timeToLiveKeys         protowire.Number = 2
	txnSuccess             protowire.Number = 2
	txnFailure             protowire.Number = 3
	deletePrevious         protowire.Number = 3
	opRange                protowire.Number = 1 // in RequestOp
	opDelete               protowire.Number = 3
	opTxn                  protowire.Number = 4
)

// RangeSerializable reports whether an encoded etcdserverpb.RangeRequest is serializable. A
// malformed request counts as linearizable; the node reports the error when it decodes it.
func RangeSerializable(request []byte) bool { return peekBool(request, rangeSerializable) }

// RangeMany reports whether an encoded etcdserverpb.RangeRequest may cover more than one key. It
// returns true for a malformed request.
func RangeMany(request []byte) bool {
	return !EachBytes(request, func(field protowire.Number, _ []byte) bool { return field != rangeEnd })
}

// MemberListLinearizable reports whether an encoded etcdserverpb.MemberListRequest is linearizable.
func MemberListLinearizable(request []byte) bool { return peekBool(request, memberListLinearizable) }

// TimeToLiveKeys reports whether an encoded etcdserverpb.LeaseTimeToLiveRequest asks for the lease's keys.
func TimeToLiveKeys(request []byte) bool { return peekBool(request, timeToLiveKeys) }

// AlarmChanges reports whether an encoded etcdserverpb.AlarmRequest has an action other than GET.
func AlarmChanges(request []byte) bool { return peekBool(request, alarmAction) }

// CompactPhysical reports whether an encoded etcdserverpb.CompactionRequest waits until the history
// is removed from disk.
func CompactPhysical(request []byte) bool { return peekBool(request, compactPhysical) }

// CompactRevision returns the revision of an encoded etcdserverpb.CompactionRequest.
func CompactRevision(request []byte) int64 { return int64(PeekVarint(request, compactRevision)) }

// TxnSerializable reports whether any member may serve an encoded etcdserverpb.TxnRequest. As in
// etcd, every operation in both branches must be a serializable range. The scan stops at the first
// other operation. A malformed request counts as a write.
func TxnSerializable(request []byte) bool {
	return eachOp(request, func(op protowire.Number, body []byte) bool { return op == opRange && RangeSerializable(body) })
}

// TxnReadOnly reports whether an encoded etcdserverpb.TxnRequest is read-only. As in etcd, every
// operation in both branches must be a range.
func TxnReadOnly(request []byte) bool {
	return eachOp(request, func(op protowire.Number, _ []byte) bool { return op == opRange })
}

// TxnMany reports whether any operation of an encoded etcdserverpb.TxnRequest may return more than
// one key. It assumes so for nested transactions without inspecting them.
func TxnMany(request []byte) bool {
	return !eachOp(request, func(op protowire.Number, body []byte) bool {
		return op != opTxn && (op != opRange || !RangeMany(body)) && (op != opDelete || !DeleteMany(body))
	})
}

// DeleteMany reports whether an encoded etcdserverpb.DeleteRangeRequest may return more than one
// key.
func DeleteMany(request []byte) bool { return peekBool(request, deletePrevious) && RangeMany(request) }

// eachOp is like EachBytes, but visits the operations in both branches of a transaction.
func eachOp(txn []byte, fn func(protowire.Number, []byte) bool) bool {
	return EachBytes(txn, func(field protowire.Number, op []byte) bool {
		return field != txnSuccess && field != txnFailure || len(op) > 0 && EachBytes(op, fn)
	})
}

// EachBytes calls fn for each length-delimited field in b. It stops and returns false if fn returns
// false or b is malformed.
func EachBytes(b []byte, fn func(protowire.Number, []byte) bool) bool {
	for f, err := range protofield.All(b) {
		if err != nil || f.Type == protowire.BytesType && !fn(f.Number, f.Bytes) {
			return false
		}
	}
	return true
}

// peekBool reports whether a top-level varint field is nonzero.
func peekBool(b []byte, field protowire.Number) bool { return PeekVarint(b, field) != 0 }

// PeekVarint returns a top-level varint field. The last occurrence wins, as in protobuf. It returns 0
// if b is malformed.
func PeekVarint(b []byte, field protowire.Number) (value uint64) {
	for f, err := range protofield.All(b) {
		if err != nil {
			return 0
		}
		if f.Is(field, protowire.VarintType) {
			value = f.Int
		}
	}
	return value
}

// Varints returns a copy of a message with only its top-level varint fields. It returns nil only for nil.
func Varints(message []byte) []byte {
	if message == nil {
		return nil
	}
	kept := []byte{}
	for f, err := range protofield.All(message) {
		if err == nil && f.Type == protowire.VarintType {
			kept = append(kept, message[f.Start:f.End]...)
		}
	}
	return kept
}
