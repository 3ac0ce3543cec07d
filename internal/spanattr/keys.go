package spanattr

import (
	"bytes"
	"fmt"
	"iter"
	"strings"
	"unicode"
	"unicode/utf8"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfastdb/holdfast/services/keys"
)

// KeyBytesMax is the most bytes of a key, or of other text from a client, that a span shows.
const KeyBytesMax = 256

// A span lists up to ListedMax keys, and no more once they take listedBytesMax. A collector rejects a batch of spans
// that is too large.
const (
	ListedMax      = 100
	listedBytesMax = 8 << 10
)

// prefixDepth is the number of segments that KeyPrefixes shows.
const prefixDepth = 2

// Keys says how much of a key spans show. The zero value is FullKeys.
type Keys string

// The values of --trace-keys.
const (
	FullKeys    Keys = "full"
	KeyPrefixes Keys = "prefix"
	NoKeys      Keys = "none"
)

// AtMost returns the stricter of k and the setting of another process. One that is empty or unknown shows nothing.
func (k Keys) AtMost(other string) Keys {
	switch {
	case Keys(other) == FullKeys:
		return k
	case Keys(other) == KeyPrefixes && k != NoKeys:
		return KeyPrefixes
	}
	return NoKeys
}

// List adds an event with the attribute Key to a span for each of the first distinct keys. Jaeger searches the
// fields of events, but not the elements of an array.
func (k Keys) List(span trace.Span, event string, all iter.Seq[[]byte], options ...trace.EventOption) {
	listed := map[string]bool{}
	size := 0
	for key := range all {
		if k == NoKeys || len(listed) == ListedMax || size >= listedBytesMax {
			return
		}
		for _, a := range k.Attribute(Key, key) {
			if text := a.Value.AsString(); !listed[text] {
				listed[text] = true
				size += len(text)
				span.AddEvent(event, append(options, trace.WithAttributes(a))...)
			}
		}
	}
}

// Attribute returns the attribute for a key, if there is anything to show.
func (k Keys) Attribute(name string, key []byte) []attribute.KeyValue {
	if k == KeyPrefixes {
		key = keys.Prefix(key, prefixDepth)
		key = key[:bytes.LastIndexAny(key, "/:")+1] // a key without a separator would be its own prefix
	}
	if k == NoKeys || len(key) == 0 {
		return nil
	}
	return []attribute.KeyValue{attribute.String(name, Text(key))}
}

// Text returns the first KeyBytesMax bytes of a client's text, followed by "..." if there are more. Each byte that
// is not part of a printable character is written as \xNN: a collector rejects a whole batch of spans for
// one string that is not UTF-8.
func Text[T string | []byte](raw T) string {
	var text strings.Builder
	for rest := string(raw[:min(len(raw), KeyBytesMax)]); rest != ""; {
		char, size := utf8.DecodeRuneInString(rest)
		if char == utf8.RuneError || !unicode.IsPrint(char) {
			size = 1
			fmt.Fprintf(&text, `\x%02x`, rest[0])
		} else {
			text.WriteRune(char)
		}
		rest = rest[size:]
	}
	if len(raw) > KeyBytesMax {
		text.WriteString("...")
	}
	return text.String()
}
