package spans

import (
	"bytes"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"go.opentelemetry.io/otel/attribute"

	"github.com/holdfastdb/holdfast/services/keys"
)

// keyBytesMax is the most bytes of a key, or of other text from a client, that a span shows.
const keyBytesMax = 256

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

// attribute returns the attribute for a key, if there is anything to show.
func (k Keys) attribute(name string, key []byte) []attribute.KeyValue {
	if k == KeyPrefixes {
		key = keys.Prefix(key, prefixDepth)
		key = key[:bytes.LastIndexAny(key, "/:")+1] // a key without a separator would be its own prefix
	}
	if k == NoKeys || len(key) == 0 {
		return nil
	}
	return []attribute.KeyValue{attribute.String(name, Text(key))}
}

// Text returns the first keyBytesMax bytes of a client's text, followed by "..." if there are more. Each byte that
// is not part of a printable character is written as \xNN: a collector rejects a whole batch of spans for
// one string that is not UTF-8.
func Text[T string | []byte](raw T) string {
	var text strings.Builder
	for rest := string(raw[:min(len(raw), keyBytesMax)]); rest != ""; {
		char, size := utf8.DecodeRuneInString(rest)
		if char == utf8.RuneError || !unicode.IsPrint(char) {
			size = 1
			fmt.Fprintf(&text, `\x%02x`, rest[0])
		} else {
			text.WriteRune(char)
		}
		rest = rest[size:]
	}
	if len(raw) > keyBytesMax {
		text.WriteString("...")
	}
	return text.String()
}
