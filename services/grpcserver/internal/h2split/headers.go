package h2split

import (
	"bytes"
	"encoding/binary"
	"strings"

	"golang.org/x/net/http2/hpack"
)

// headerBytesMax limits a request's header block, both encoded and decoded, as etcd does over TLS.
// A larger one closes the connection.
const headerBytesMax = 1 << 20

// fieldsKept is the largest capacity of a field list that is reused for the next request.
const fieldsKept = 64

// IsGRPC reports whether a request with this content type is a gRPC call.
func IsGRPC(contentType string) bool { return strings.HasPrefix(contentType, "application/grpc") }

// headerDecoder decodes all header blocks of a client, in order, and describes the latest.
type headerDecoder struct {
	hpack  *hpack.Decoder
	fields []hpack.HeaderField
	bytes  uint32
	grpc   bool
}

func newHeaderDecoder() *headerDecoder {
	d := &headerDecoder{}
	d.hpack = hpack.NewDecoder(headerTableBytes, func(field hpack.HeaderField) {
		if d.bytes += field.Size(); d.bytes <= headerBytesMax {
			d.fields = append(d.fields, field)
			d.grpc = d.grpc || field.Name == "content-type" && IsGRPC(field.Value)
		}
	})
	d.hpack.SetMaxStringLength(headerBytesMax)
	return d
}

// decode decodes a HEADERS frame with its CONTINUATION frames.
func (d *headerDecoder) decode(unit frame) error {
	if d.fields, d.bytes, d.grpc = d.fields[:0], 0, false; cap(d.fields) > fieldsKept {
		d.fields = nil
	}
	for f, rest := cutFrame(unit); f != nil; f, rest = cutFrame(rest) {
		fragment, err := f.fragment()
		if err != nil {
			return err
		}
		if _, err := d.hpack.Write(fragment); err != nil {
			return err
		}
		if d.bytes > headerBytesMax {
			return errMalformed
		}
	}
	return d.hpack.Close()
}

// headerEncoder encodes the header blocks for one server. That server's table may already have
// entries: indexes count from the newest, so the older ones do not matter.
type headerEncoder struct {
	hpack *hpack.Encoder
	block bytes.Buffer
}

func newHeaderEncoder() *headerEncoder {
	e := &headerEncoder{}
	e.hpack = hpack.NewEncoder(&e.block)
	e.hpack.SetMaxDynamicTableSize(headerTableBytes) // the client may have made the table smaller
	return e
}

// encode returns a block that is valid until the next call.
func (e *headerEncoder) encode(fields []hpack.HeaderField) []byte {
	e.block.Reset()
	for _, field := range fields {
		_ = e.hpack.WriteField(field) // a bytes.Buffer does not fail
	}
	return e.block.Bytes()
}

// resizeTable returns block with a leading change of the table's size to size (RFC 7541, section 6.3).
func resizeTable(block []byte, size uint32) []byte {
	const marker, prefixMax = 0x20, 0x1f
	if size < prefixMax {
		return append([]byte{marker | byte(size)}, block...)
	}
	return append(binary.AppendUvarint([]byte{marker | prefixMax}, uint64(size-prefixMax)), block...)
}
