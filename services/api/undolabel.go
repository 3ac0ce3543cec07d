package api

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	historyv1 "github.com/holdfastdb/holdfast/proto/holdfast/history/v1"
	"github.com/holdfastdb/holdfast/services/api/protofield"
)

// This file carries the label of an undo through etcd's grpc-proxy, which rebuilds each transaction and so
// drops the unknown field of historyv1.TxnLabel. The label travels in the numbers of a read in the transaction's
// failure branch instead. That read has no effect, and needs no further permission.

// The layout of the read's max_create_revision. The marker makes it larger than any real revision.
const (
	more           = 1 << 0
	skippedLeased  = 1 << 1
	selectionShift = 2
	markerShift    = 34
	marker         = 0x1d0e4846
)

// The numbers of TxnRequest.failure, RequestOp.request_range and RangeRequest.max_create_revision.
const failureField, rangeField, markedField = 3, 1, 13

// UndoLabelOp returns the first operation for the failure branch of a transaction that compares key.
func UndoLabelOp(key []byte, label *historyv1.UndoLabel) *pb.RequestOp {
	marked := marker<<markerShift | int64(label.GetProgress().GetSelection())<<selectionShift
	if label.GetProgress().GetMore() {
		marked |= more
	}
	if label.GetProgress().GetSkippedLeased() {
		marked |= skippedLeased
	}
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{
		Key: key, CountOnly: true, Limit: label.GetEarlierParts(),
		MinModRevision: label.GetReverts(), MaxModRevision: label.GetReturnsTo(),
		MinCreateRevision: int64(label.GetId()), MaxCreateRevision: marked,
	}}}
}

// FindUndoLabel returns the encoded UndoLabel of an encoded TxnRequest, in whichever form that has it, or nil. The
// result may share memory with txn. It allocates nothing for a transaction without a label.
func FindUndoLabel(txn []byte) []byte {
	const labelField = 18502 // the number of TxnLabel.undo
	if label := protofield.FindBytes(txn, labelField); label != nil {
		return label
	}
	encoded := protofield.FindBytes(protofield.FindBytes(txn, failureField), rangeField)
	marked := protofield.Find(encoded, markedField, protowire.VarintType).Int
	if marked>>markerShift != marker {
		return nil
	}
	read := &pb.RangeRequest{}
	if proto.Unmarshal(encoded, read) != nil {
		return nil
	}
	label, _ := (&historyv1.UndoLabel{ // numbers always encode
		Id: uint64(read.GetMinCreateRevision()), EarlierParts: read.GetLimit(),
		Reverts: read.GetMinModRevision(), ReturnsTo: read.GetMaxModRevision(),
		Progress: &historyv1.UndoProgress{
			Selection: uint32(marked >> selectionShift),
			More:      marked&more != 0, SkippedLeased: marked&skippedLeased != 0,
		},
	}).MarshalVT()
	return label
}
