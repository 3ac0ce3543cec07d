package audit

import (
	"encoding/hex"
	"fmt"
	"time"
	"unicode/utf8"
)

// Limits that keep a line below 1 MB, the lowest --audit-log-maxsize, even if JSON escapes every byte.
const (
	textBytesMax = 4 << 10
	keysMax      = 1024
	keyBytesMax  = 64 << 10 // of all keys in a line
)

// Lower limits for denied calls and for methods that need no login, whose callers must not be able to fill
// the log quickly.
const (
	briefTextBytesMax = 128
	briefKeysMax      = 5
)

// The outcomes of a call.
const (
	done    = "ok"
	refused = "refused" // nothing was changed
	unknown = "unknown" // the change may have been made, or may still be
)

// line is one line of the log. docs/audit.md describes the fields.
type line struct {
	Time        time.Time      `json:"time"`
	User        string         `json:"user,omitempty"`
	Certificate string         `json:"certificate,omitempty"`
	Client      string         `json:"client,omitempty"`
	Method      string         `json:"method"`
	Keys        []key          `json:"keys,omitempty"`
	Details     map[string]any `json:"details,omitempty"`
	Truncated   bool           `json:"truncated,omitempty"`
	Revision    int64          `json:"revision,omitempty"`
	Outcome     string         `json:"outcome,omitempty"`
	Error       string         `json:"error,omitempty"`
	Dropped     int            `json:"dropped,omitempty"`

	brief    bool // selects the lower limits
	keyBytes int
}

func (l *line) limits() (textBytes, keys int) {
	if l.brief {
		return briefTextBytesMax, briefKeysMax
	}
	return textBytesMax, keysMax
}

// key is one operation on a key or range. Bytes that are not UTF-8 go into the fields for hex.
type key struct {
	Op          string `json:"op"`
	Key         string `json:"key,omitempty"`
	KeyHex      string `json:"key_hex,omitempty"`
	RangeEnd    string `json:"range_end,omitempty"`
	RangeEndHex string `json:"range_end_hex,omitempty"`
	Lease       string `json:"lease,omitempty"`
}

func (l *line) addKey(op string, first, end []byte, lease int64) {
	if _, limit := l.limits(); len(l.Keys) == limit || l.keyBytes >= keyBytesMax {
		l.Truncated = true
		return
	}
	k := key{Op: op}
	k.Key, k.KeyHex = l.textOrHex(first)
	k.RangeEnd, k.RangeEndHex = l.textOrHex(end)
	if lease != 0 {
		k.Lease = id(uint64(lease))
	}
	l.Keys = append(l.Keys, k)
}

func (l *line) textOrHex(b []byte) (text, hexadecimal string) {
	isText := utf8.Valid(b)
	if limit, _ := l.limits(); len(b) > limit {
		b, l.Truncated = b[:limit], true
	}
	l.keyBytes += len(b)
	if isText {
		return string(b), ""
	}
	return "", hex.EncodeToString(b)
}

// cut limits a text that a client has chosen.
func (l *line) cut(text string) string {
	if limit, _ := l.limits(); len(text) > limit {
		text, l.Truncated = text[:limit], true
	}
	return text
}

// id formats the ID of a lease or member as etcdctl does.
func id(value uint64) string { return fmt.Sprintf("%x", value) }
