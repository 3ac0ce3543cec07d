// Package compressed defines the compressed form of a row of the bucket "key", which nodes write and which nodes
// and the backup and migration commands read. ../FORMAT.md has the layout, and the design notes of
// consensus-node/internal/storage/delta the reasons.
//
// A plain row is an encoded mvccpb.KeyValue. All functions accept both forms.
package compressed

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math"

	"github.com/klauspost/compress/s2"
	"google.golang.org/protobuf/encoding/protowire"
)

const (
	// marker starts a compressed row. It is not a valid protobuf tag, so etcd fails on the row instead of serving it.
	marker = 0
	// sizeMax limits a row that is compressed, and so the memory that a damaged one can claim.
	sizeMax = 16 << 20
	// valueField is the number of KeyValue.Value.
	valueField protowire.Number = 5
)

var (
	castagnoli   = crc32.MakeTable(crc32.Castagnoli)
	errMalformed = errors.New("the compressed value is malformed")
)

// Revision identifies a row. The zero value means no row.
type Revision struct{ Main, Sub int64 }

// Row is a parsed row. Its slices alias the stored bytes.
type Row struct {
	// Size is the length of the plain form.
	Size int
	// Base is the row whose value is this one's dictionary, if there is one. A base has no base itself.
	Base Revision
	// KeyValue is an encoded KeyValue. In a compressed row its value is an S2 block, and its other fields are unchanged.
	KeyValue []byte

	crc uint32 // of the plain form
}

// Is reports whether a row is compressed.
func Is(row []byte) bool { return len(row) > 0 && row[0] == marker }

// Parse reads the header of a row, without decompressing it. It returns an error if the header is malformed.
func Parse(row []byte) (Row, error) {
	if !Is(row) {
		return Row{Size: len(row), KeyValue: row}, nil
	}
	var numbers [3]uint64
	rest := row[1:]
	for i := range numbers {
		number, n := binary.Uvarint(rest)
		if n <= 0 || number > math.MaxInt64 {
			return Row{}, errMalformed
		}
		numbers[i], rest = number, rest[n:]
	}
	if numbers[0] > sizeMax || len(rest) < crc32.Size {
		return Row{}, errMalformed
	}
	return Row{
		Size: int(numbers[0]), Base: Revision{Main: int64(numbers[1]), Sub: int64(numbers[2])},
		KeyValue: rest[crc32.Size:], crc: binary.BigEndian.Uint32(rest),
	}, nil
}

// Size returns the length of a row's plain form, or that of the row itself if it is malformed.
func Size(row []byte) int {
	if Is(row) {
		if parsed, err := Parse(row); err == nil {
			return parsed.Size
		}
	}
	return len(row)
}

// Append appends the compressed form of a plain row. block is the S2 encoding of its value, with the dictionary of
// base if that is not zero. The row can be read back only if Decoder.Expand says so.
func Append(dst, plain []byte, base Revision, block []byte) []byte {
	dst = append(dst, marker)
	for _, number := range [...]int64{int64(len(plain)), base.Main, base.Sub} {
		dst = binary.AppendUvarint(dst, uint64(number))
	}
	dst = binary.BigEndian.AppendUint32(dst, crc32.Checksum(plain, castagnoli))
	head, _, tail := split(plain)
	return append(protowire.AppendBytes(append(dst, head...), block), tail...)
}

// split returns the value of an encoded KeyValue, the bytes before its length and those after it. All are nil if
// there is no value or the encoding is malformed.
func split(keyValue []byte) (head, value, tail []byte) {
	for rest := keyValue; len(rest) > 0; {
		field, kind, tag := protowire.ConsumeTag(rest)
		if tag < 0 {
			break
		}
		size := protowire.ConsumeFieldValue(field, kind, rest[tag:])
		if size < 0 {
			break
		}
		if field == valueField && kind == protowire.BytesType {
			value, _ = protowire.ConsumeBytes(rest[tag:])
			return keyValue[:len(keyValue)-len(rest)+tag], value, rest[tag+size:]
		}
		rest = rest[tag+size:]
	}
	return nil, nil, nil
}

// expand appends the plain form of a compressed row. dictionary is that of its base, or nil.
func (r *Row) expand(dst []byte, dictionary *s2.Dict) ([]byte, error) {
	head, block, tail := split(r.KeyValue)
	size, err := s2.DecodedLen(block)
	if err != nil || size > sizeMax || len(head)+protowire.SizeBytes(size)+len(tail) != r.Size {
		return nil, errMalformed
	}
	start := len(dst)
	if cap(dst)-start < r.Size {
		dst = append(make([]byte, 0, start+r.Size), dst...)
	}
	dst = protowire.AppendVarint(append(dst, head...), uint64(size))
	end := len(dst) + size
	if value := dst[len(dst):end:end]; dictionary == nil {
		_, err = s2.Decode(value, block)
	} else {
		_, err = dictionary.Decode(value, block)
	}
	if dst = append(dst[:end], tail...); err != nil || crc32.Checksum(dst[start:], castagnoli) != r.crc {
		return nil, errors.New("the compressed value does not match its checksum")
	}
	return dst, nil
}
