package stage

import (
	"bytes"
	"fmt"
	"iter"
	"strings"
	"unicode"
	"unicode/utf8"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfastdb/holdfast/services/api"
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

// KeyPage holds a KeyAttribute for as many distinct keys as one span lists.
type KeyPage []attribute.KeyValue

// AddTo adds an event to a span for each key. Jaeger searches the fields of events, but not the elements of an array.
func (p KeyPage) AddTo(span trace.Span, event string, options ...trace.EventOption) {
	for _, key := range p {
		span.AddEvent(event, append(options, trace.WithAttributes(key))...)
	}
}

// List adds the first page of the keys to a span.
func (k Keys) List(span trace.Span, event string, all iter.Seq[[]byte], options ...trace.EventOption) {
	k.Pages(all)(func(first KeyPage) bool {
		first.AddTo(span, event, options...)
		return false
	})
}

// Pages divides the distinct keys into pages, none of which is empty.
func (k Keys) Pages(all iter.Seq[[]byte]) iter.Seq[KeyPage] {
	return func(yield func(KeyPage) bool) {
		var page KeyPage
		size := 0
		for key := range k.distinct(all) {
			page = append(page, key)
			size += len(key.Value.AsString())
			if len(page) < ListedMax && size < listedBytesMax {
				continue
			}
			if !yield(page) {
				return
			}
			page = nil
			size = 0
		}
		if len(page) > 0 {
			yield(page)
		}
	}
}

// distinct yields a KeyAttribute for each key that shows something new.
func (k Keys) distinct(all iter.Seq[[]byte]) iter.Seq[attribute.KeyValue] {
	return func(yield func(attribute.KeyValue) bool) {
		if k == NoKeys {
			return
		}
		seen := map[string]bool{}
		for key := range all {
			for _, a := range k.Attribute(KeyAttribute, key) {
				text := a.Value.AsString()
				if !seen[text] && !yield(a) {
					return
				}
				seen[text] = true
			}
		}
	}
}

// Attribute returns the attribute for a key, if there is anything to show.
func (k Keys) Attribute(name string, key []byte) []attribute.KeyValue {
	if k == KeyPrefixes {
		key = api.KeyPrefix(key, prefixDepth)
		key = key[:bytes.LastIndexAny(key, "/:")+1] // a key without a separator would be its own prefix
	}
	if k == NoKeys || len(key) == 0 {
		return nil
	}
	return []attribute.KeyValue{attribute.String(name, AttributeText(key))}
}

// AttributeText returns the first KeyBytesMax bytes of a client's text, followed by "..." if there are more. Each
// byte that is not part of a printable character is written as \xNN: a collector rejects a whole batch of spans for
// one string that is not UTF-8.
func AttributeText[T string | []byte](raw T) string {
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
