package kubernetes

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/holdfastdb/holdfast/services/api/protofield"
)

// depthMax limits the nesting of a tree. Deeper messages are shown as bytes.
const depthMax = 24

// Tree returns the object's fields as indented lines of at most limit bytes in all, and whether that is only
// the start. It returns "" unless the object is a well-formed protobuf message. A field that the schema lacks
// has its number as its name, and its type is guessed.
func (o *Object) Tree(limit int) (text string, cut bool) {
	if o.message == nil {
		return "", false
	}
	t := tree{limit: limit}
	t.line(0, "apiVersion: "+o.APIVersion)
	t.line(0, "kind: "+o.Kind)
	root, known := kinds[o.APIVersion+" "+o.Kind]
	if !known {
		root = schema{1: metadata}
	}
	t.message(0, o.message, root)
	return strings.TrimSuffix(strings.ToValidUTF8(string(t.text[:min(len(t.text), limit)]), ""), "\n"), t.full()
}

type tree struct {
	text  []byte
	limit int
}

func (t *tree) full() bool { return len(t.text) > t.limit }

func (t *tree) line(depth int, text string) {
	if !t.full() {
		t.text = append(t.text, strings.Repeat("  ", depth)+text+"\n"...)
	}
}

func (t *tree) message(depth int, message []byte, s schema) {
	var previous protofield.Field
	for f := range protofield.All(message) { //nolint:errcheck // a malformed field ends the loop
		spec := s[f.Number]
		name := cmp.Or(spec.name, strconv.Itoa(int(f.Number)))
		switch {
		case t.full():
			return
		case f.Type == protowire.BytesType && len(f.Bytes) == 0: // Kubernetes encodes unset fields too
			continue
		case spec.format == asMap && f.Type == protowire.BytesType && isMessage(f.Bytes):
			if f.Number != previous.Number {
				t.line(depth, name+":")
			}
			key, value := protofield.FindBytes(f.Bytes, 1), protofield.FindBytes(f.Bytes, 2)
			t.value(depth+1, printable(string(key)), protofield.Field{Type: protowire.BytesType, Bytes: value}, *spec.element)
		default:
			t.value(depth, name, f, spec)
		}
		previous = f
	}
}

func (t *tree) value(depth int, name string, f protofield.Field, spec fieldSpec) {
	switch {
	case f.Type != protowire.BytesType && spec.format == asBool:
		t.line(depth, name+": "+strconv.FormatBool(f.Int != 0))
	case f.Type != protowire.BytesType:
		t.line(depth, name+": "+strconv.FormatInt(int64(f.Int), 10))
	case spec.format == asText, depth >= depthMax, !isMessage(f.Bytes), spec.format == asGuessed && looksLikeText(f.Bytes):
		t.bytes(depth, name, f.Bytes)
	case spec.format == asTime:
		seconds, nanos := protofield.Find(f.Bytes, 1, protowire.VarintType), protofield.Find(f.Bytes, 2, protowire.VarintType)
		t.line(depth, name+": "+time.Unix(int64(seconds.Int), int64(nanos.Int)).UTC().Format(time.RFC3339Nano))
	case spec.format == asWrapped:
		t.bytes(depth, name, protofield.FindBytes(f.Bytes, 1))
	default:
		t.line(depth, name+":")
		t.message(depth+1, f.Bytes, spec.fields)
	}
}

// bytes adds text, with one line of the tree for each of its lines, or else hexadecimal digits.
func (t *tree) bytes(depth int, name string, data []byte) {
	switch {
	case !isText(data):
		t.line(depth, name+": 0x"+hex.EncodeToString(data[:min(len(data), t.limit)]))
	case bytes.ContainsRune(data, '\n'):
		t.line(depth, name+": |")
		for line := range bytes.Lines(data) {
			t.line(depth+1, printable(strings.TrimSuffix(string(line), "\n")))
		}
	default:
		t.line(depth, name+": "+cmp.Or(printable(string(data)), `""`))
	}
}

func isText(data []byte) bool {
	return utf8.Valid(data) && !bytes.ContainsFunc(data, func(r rune) bool { return unicode.IsControl(r) && !strings.ContainsRune("\n\r\t", r) })
}

// looksLikeText decides for data that is also a valid message. Most messages start with the tag of a
// length-delimited field 1, which is a line feed.
func looksLikeText(data []byte) bool { return isText(data) && !bytes.HasPrefix(data, []byte("\n")) }

// printable quotes text that has invisible characters other than tabs.
func printable(text string) string {
	if !utf8.ValidString(text) || strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsGraphic(r) && r != '\t' }) {
		return strconv.QuoteToGraphic(text)
	}
	return text
}
