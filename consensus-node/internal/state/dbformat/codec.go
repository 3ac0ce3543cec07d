package dbformat

import (
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/holdfastdb/holdfast/services/api/protofield"
	"github.com/holdfastdb/holdfast/services/data/schema/compressed"
)

// Fields of mvccpb.KeyValue.
const (
	fieldKey     protowire.Number = 1
	fieldCreate  protowire.Number = 2
	fieldMod     protowire.Number = 3
	fieldVersion protowire.Number = 4
	fieldValue   protowire.Number = 5
	fieldLease   protowire.Number = 6
)

// Encode returns the stored form of kv. The encoder is hand-written, and tested against protobuf's,
// because every node must produce the same bytes regardless of its protobuf version, and because it
// runs for every write.
func Encode(kv *mvccpb.KeyValue) []byte {
	return AppendEncoded(make([]byte, 0, EncodedSize(kv)), kv)
}

// EncodedSize returns the length of Encode(kv).
func EncodedSize(kv *mvccpb.KeyValue) int {
	return protofield.BytesSize(len(kv.GetKey())) + protofield.IntSize(kv.GetCreateRevision()) + protofield.IntSize(kv.GetModRevision()) +
		protofield.IntSize(kv.GetVersion()) + protofield.BytesSize(len(kv.GetValue())) + protofield.IntSize(kv.GetLease())
}

// AppendEncoded appends Encode(kv) to dst.
func AppendEncoded(dst []byte, kv *mvccpb.KeyValue) []byte {
	dst = appendBytes(dst, fieldKey, kv.GetKey())
	dst = protofield.AppendInt(dst, fieldCreate, kv.GetCreateRevision())
	dst = protofield.AppendInt(dst, fieldMod, kv.GetModRevision())
	dst = protofield.AppendInt(dst, fieldVersion, kv.GetVersion())
	dst = appendBytes(dst, fieldValue, kv.GetValue())
	return protofield.AppendInt(dst, fieldLease, kv.GetLease())
}

// DeletedSize returns the encoded size of the key-value in a delete event, which holds only the key
// and the revision.
func DeletedSize(key string, rev int64) int {
	return 1 + protowire.SizeBytes(len(key)) + protofield.IntSize(rev)
}

// FillDeleted writes the key-value of a delete event into the spare capacity of dst, which must be
// at least DeletedSize. It returns the stored form of the deletion, the prefix that holds the key.
func FillDeleted(dst []byte, key string, rev int64) (stored []byte) {
	stored = protowire.AppendString(protowire.AppendTag(dst, fieldKey, protowire.BytesType), key)
	protofield.AppendInt(stored, fieldMod, rev)
	return slices.Clip(stored)
}

func appendBytes(dst []byte, field protowire.Number, b []byte) []byte {
	if len(b) == 0 {
		return dst
	}
	return protowire.AppendBytes(protowire.AppendTag(dst, field, protowire.BytesType), b)
}

// Decode decodes a key-value written by Encode or by etcd. The result's key and value alias data.
func Decode(data []byte) (*mvccpb.KeyValue, error) {
	kv := &mvccpb.KeyValue{}
	if err := DecodeInto(kv, data); err != nil {
		return nil, err
	}
	return kv, nil
}

// DecodeInto decodes data into kv, which must be zero. Unknown fields are skipped.
func DecodeInto(kv *mvccpb.KeyValue, data []byte) error {
	for len(data) > 0 {
		field, wire, n := protowire.ConsumeTag(data)
		if n < 0 {
			return fmt.Errorf("stored key-value: %w", protowire.ParseError(n))
		}
		data = data[n:]
		switch {
		case wire == protowire.VarintType:
			var v uint64
			if v, n = protowire.ConsumeVarint(data); n >= 0 {
				setInt(kv, field, int64(v))
			}
		case wire == protowire.BytesType && field == fieldKey:
			kv.Key, n = protowire.ConsumeBytes(data)
		case wire == protowire.BytesType && field == fieldValue:
			kv.Value, n = protowire.ConsumeBytes(data)
		default:
			n = protowire.ConsumeFieldValue(field, wire, data)
		}
		if n < 0 {
			return fmt.Errorf("stored key-value: field %d: %w", field, protowire.ParseError(n))
		}
		data = data[n:]
	}
	return nil
}

func setInt(kv *mvccpb.KeyValue, field protowire.Number, v int64) {
	switch field { //nolint:exhaustive // unknown fields are skipped
	case fieldCreate:
		kv.CreateRevision = v
	case fieldMod:
		kv.ModRevision = v
	case fieldVersion:
		kv.Version = v
	case fieldLease:
		kv.Lease = v
	}
}

// DecodeRow is DecodeInto for a row that may be compressed, in which case it omits the value.
func DecodeRow(kv *mvccpb.KeyValue, row []byte) error {
	if !compressed.Is(row) {
		return DecodeInto(kv, row)
	}
	parsed, err := compressed.Parse(row)
	if err == nil {
		err = DecodeInto(kv, parsed.KeyValue)
	}
	kv.Value = nil
	return err
}
