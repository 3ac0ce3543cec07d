// Package transcode converts an encoded protobuf message to JSON in pieces, with constant memory.
//
// The result equals that of protojson with UseProtoNames, which needs the whole message decoded and the
// whole JSON in one buffer. Only the kinds of fields that etcd's responses have are supported.
package transcode

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strconv"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	protoreflect "google.golang.org/protobuf/reflect/protoreflect"
)

// pieceBytes is the size from which the output is passed on.
const pieceBytes = 16 << 10

// JSON passes the JSON of a message, between two texts, to write. write must not retain a piece. JSON
// returns its first error, or an error if the message is malformed.
func JSON(
	before string, schema protoreflect.MessageDescriptor, data mem.BufferSlice, after string, write func([]byte) error,
) error {
	c := converter{in: input{buffers: data}, out: []byte(before), write: write}
	c.message(schema, span{0, data.Len()})
	if c.err != nil {
		return c.err
	}
	return write(append(c.out, after...))
}

type converter struct {
	in    input
	out   []byte
	write func([]byte) error
	err   error
}

// flushIfFull passes the output on if it has reached the size of a piece.
func (c *converter) flushIfFull() {
	if len(c.out) >= pieceBytes && c.err == nil {
		c.err = c.write(c.out)
		c.out = c.out[:0]
	}
}

// each calls visit for each occurrence of a field in a message.
func (c *converter) each(field protowire.Number, message []span, visit func(value)) {
	for _, rest := range message {
		for rest.from < rest.to && c.err == nil {
			var v value
			v, c.err = c.in.take(&rest)
			if v.field == field {
				visit(v)
			}
		}
	}
}

// message writes the message that results from merging the spans. Encoded fields may come in any order,
// so it scans them once for each field of the schema.
func (c *converter) message(schema protoreflect.MessageDescriptor, spans ...span) {
	c.out = append(c.out, '{')
	fields := schema.Fields()
	separator := ""
	for i := range fields.Len() {
		var written bool
		if field := fields.Get(i); field.IsList() {
			written = c.list(separator, field, spans)
		} else {
			written = c.single(separator, field, spans)
		}
		if written {
			separator = ","
		}
	}
	c.out = append(c.out, '}')
}

func (c *converter) name(separator string, field protoreflect.FieldDescriptor) {
	c.out = append(append(c.out, separator...), '"')
	c.out = append(append(c.out, field.Name()...), '"', ':')
}

// list writes a repeated field unless it is empty.
func (c *converter) list(separator string, field protoreflect.FieldDescriptor, message []span) (written bool) {
	c.each(field.Number(), message, func(v value) {
		if written {
			c.out = append(c.out, ',')
		} else {
			c.name(separator, field)
			c.out = append(c.out, '[')
			written = true
		}
		c.value(field, v)
		c.flushIfFull()
	})
	if written {
		c.out = append(c.out, ']')
	}
	return written
}

// single writes a field unless it has its default value. The occurrences of a message are merged, and
// otherwise the last one counts.
func (c *converter) single(separator string, field protoreflect.FieldDescriptor, message []span) (written bool) {
	var last value
	var merged []span
	c.each(field.Number(), message, func(v value) {
		last = v
		if field.Kind() == protoreflect.MessageKind {
			merged = append(merged, v.span)
		}
	})
	if last.field == 0 || last.number == 0 && !field.HasPresence() {
		return false
	}
	c.name(separator, field)
	if merged != nil {
		c.message(field.Message(), merged...)
	} else {
		c.value(field, last)
	}
	return true
}

func (c *converter) value(field protoreflect.FieldDescriptor, v value) {
	switch field.Kind() {
	case protoreflect.MessageKind:
		c.message(field.Message(), v.span)
	case protoreflect.BytesKind:
		c.bytes(v.span)
	case protoreflect.StringKind:
		text, err := json.Marshal(string(c.in.appendTo(nil, v.span)))
		c.out = append(c.out, text...)
		c.err = cmp.Or(c.err, err)
	case protoreflect.BoolKind:
		c.out = strconv.AppendBool(c.out, v.number != 0)
	case protoreflect.Int64Kind:
		c.out = append(strconv.AppendInt(append(c.out, '"'), int64(v.number), 10), '"')
	case protoreflect.Uint64Kind:
		c.out = append(strconv.AppendUint(append(c.out, '"'), v.number, 10), '"')
	case protoreflect.Uint32Kind:
		c.out = strconv.AppendUint(c.out, v.number, 10)
	case protoreflect.EnumKind:
		if known := field.Enum().Values().ByNumber(protoreflect.EnumNumber(v.number)); known != nil {
			c.out = strconv.AppendQuote(c.out, string(known.Name()))
		} else {
			c.out = strconv.AppendInt(c.out, int64(v.number), 10)
		}
	default:
		c.err = fmt.Errorf("%w: %s has the kind %s", errMalformed, field.FullName(), field.Kind())
	}
}

// bytes writes a span in base64, which encodes groups of three bytes.
func (c *converter) bytes(s span) {
	var group [3]byte
	c.out = append(c.out, '"')
	for s.from < s.to && c.err == nil {
		piece := c.in.prefix(span{s.from, min(s.to, s.from+pieceBytes)})
		piece = piece[:len(piece)-len(piece)%len(group)]
		if len(piece) == 0 {
			piece = c.in.appendTo(group[:0], span{s.from, min(s.to, s.from+len(group))})
		}
		c.out = base64.StdEncoding.AppendEncode(c.out, piece)
		s.from += len(piece)
		c.flushIfFull()
	}
	c.out = append(c.out, '"')
}
