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
	var previous field
	for f := range fields(message) {
		spec := s[f.number]
		name := cmp.Or(spec.name, strconv.Itoa(int(f.number)))
		switch {
		case t.full():
			return
		case f.delimited && len(f.data) == 0: // Kubernetes encodes unset fields too
			continue
		case spec.format == asMap && f.delimited && isMessage(f.data):
			if f.number != previous.number {
				t.line(depth, name+":")
			}
			t.value(depth+1, printable(string(lookup(f.data, 1))), field{delimited: true, data: lookup(f.data, 2)}, *spec.element)
		default:
			t.value(depth, name, f, spec)
		}
		previous = f
	}
}

func (t *tree) value(depth int, name string, f field, spec fieldSpec) {
	switch {
	case !f.delimited && spec.format == asBool:
		t.line(depth, name+": "+strconv.FormatBool(f.integer != 0))
	case !f.delimited:
		t.line(depth, name+": "+strconv.FormatInt(int64(f.integer), 10))
	case spec.format == asText || depth >= depthMax || !isMessage(f.data) || spec.format == asGuessed && looksLikeText(f.data):
		t.bytes(depth, name, f.data)
	case spec.format == asTime:
		t.line(depth, name+": "+time.Unix(int64(find(f.data, 1).integer), int64(find(f.data, 2).integer)).UTC().Format(time.RFC3339Nano))
	case spec.format == asWrapped:
		t.bytes(depth, name, lookup(f.data, 1))
	default:
		t.line(depth, name+":")
		t.message(depth+1, f.data, spec.fields)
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
