package h2split

import (
	"encoding/binary"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"
	"golang.org/x/net/http2/hpack"
)

const (
	// HeaderBytesMax limits a request's decoded header, as in etcd. A larger one gets status 431.
	HeaderBytesMax = 1 << 20
	// HeaderFieldsMax is the number of fields that fit into HeaderBytesMax. With a lower limit, net/http would close
	// the connection for a header that this package accepts.
	HeaderFieldsMax = HeaderBytesMax / fieldOverheadBytes
	// fieldOverheadBytes is what HTTP/2 adds to the size of each field (RFC 7541, section 4.1).
	fieldOverheadBytes = 32
	// blockBytesMax limits an encoded header block. A larger one closes the connection, because even a block that is
	// refused must be decoded to keep the header table in step.
	blockBytesMax = 4 * HeaderBytesMax
)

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
		d.bytes += field.Size()
		if field.Name == "trailer" { // net/http counts each name in this list as a field
			d.bytes += fieldOverheadBytes * uint32(strings.Count(field.Value, ","))
		}
		if d.bytes > HeaderBytesMax {
			d.hpack.SetEmitEnabled(false)
			return
		}
		d.fields = append(d.fields, field)
		d.grpc = d.grpc || field.Name == "content-type" && IsGRPC(field.Value)
	})
	d.hpack.SetMaxStringLength(2 * blockBytesMax) // Huffman codes have at least five bits
	return d
}

// decode decodes a HEADERS frame with its CONTINUATION frames. It replaces a header above HeaderBytesMax with
// tooLargeRequest.
func (d *headerDecoder) decode(unit frame) error {
	clear(d.fields)
	if d.fields, d.bytes, d.grpc = d.fields[:0], 0, false; cap(d.fields) > fieldsKept {
		d.fields = nil
	}
	block, err := headerBlock(unit)
	if err != nil {
		return err
	}
	d.hpack.SetEmitEnabled(true)
	if _, err := d.hpack.Write(block); err != nil { // in one piece, or the decoder would keep a buffer of that size
		return err
	}
	if d.bytes > HeaderBytesMax {
		d.fields, d.grpc = tooLargeRequest(), false
	}
	return d.hpack.Close()
}

// headerBlock joins the fragments of a HEADERS frame and its CONTINUATION frames.
func headerBlock(unit frame) ([]byte, error) {
	first, rest := cutFrame(unit)
	block, err := first.fragment()
	block = slices.Grow(slices.Clip(block), len(rest))
	for f, rest := cutFrame(rest); f != nil; f, rest = cutFrame(rest) {
		block = append(block, f.payload()...)
	}
	return block, err
}

// valid reports whether the fields are well-formed (RFC 9113, sections 8.2.1 and 8.3). Both servers close the
// connection for some headers that are not, or for the frames that follow them.
func (d *headerDecoder) valid() bool {
	pseudo := []string{":method", ":scheme", ":authority", ":path", ":protocol"} // those that may still follow
	for _, field := range d.fields {
		switch at := slices.Index(pseudo, field.Name); {
		case !httpguts.ValidHeaderFieldValue(field.Value):
			return false
		case at >= 0:
			pseudo = slices.Delete(pseudo, at, at+1)
		case !httpguts.ValidHeaderFieldName(field.Name) || field.Name != strings.ToLower(field.Name):
			return false
		default:
			pseudo = nil
		}
	}
	return true
}

// incompleteRequest stands in for a request that is not valid. The HTTP server resets its stream.
func incompleteRequest() []hpack.HeaderField {
	return []hpack.HeaderField{{Name: ":method", Value: "GET"}}
}

// tooLargeRequest stands in for a request with too large a header. Handler answers it.
func tooLargeRequest() []hpack.HeaderField {
	return []hpack.HeaderField{{Name: ":method", Value: tooLargeMethod}, {Name: ":scheme", Value: "https"}, {Name: ":path", Value: "/"}}
}

// encodeFields returns a header block that neither uses nor changes the table (RFC 7541, section 6.2.2).
func encodeFields(fields []hpack.HeaderField) (block []byte) {
	const lengthMax = 0x7f
	for _, field := range fields {
		block = append(putInteger(append(block, 0), 0, lengthMax, len(field.Name)), field.Name...)
		block = append(putInteger(block, 0, lengthMax, len(field.Value)), field.Value...)
	}
	return block
}

// resizeTable returns block with a leading change of the table's size to size (RFC 7541, section 6.3).
func resizeTable(block []byte, size uint32) []byte {
	const marker, prefixMax = 0x20, 0x1f
	return append(putInteger(nil, marker, prefixMax, int(size)), block...)
}

// putInteger appends an integer whose first byte also has the bits of marker (RFC 7541, section 5.1).
func putInteger(out []byte, marker, prefixMax byte, value int) []byte {
	if value < int(prefixMax) {
		return append(out, marker|byte(value))
	}
	return binary.AppendUvarint(append(out, marker|prefixMax), uint64(value-int(prefixMax)))
}
