package console

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"encoding/json"
	"net/http"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/services/data/kubernetes"
)

// shown is a key or value as the page shows it.
type shown struct {
	// Text is hexadecimal if Binary is set. It may be only the start of the Size bytes.
	Text   string `json:"text"`
	Binary bool   `json:"binary,omitempty"`
	Cut    bool   `json:"cut,omitempty"`
	Size   int    `json:"size"`
	// ID is a key in hexadecimal, for use in requests.
	ID string `json:"id,omitempty"`
	// Kubernetes identifies a value that kube-apiserver stored. Hidden is set if Text is withheld, because
	// that value is a Secret.
	Kubernetes *kubernetes.Object `json:"kubernetes,omitempty"`
	Hidden     bool               `json:"hidden,omitempty"`
}

const (
	keyBytesMax     = 1 << 10
	previewBytesMax = 200
	valueBytesMax   = 64 << 10
)

// show returns at most limit bytes of data. Data is binary unless it is UTF-8 whose characters are all allowed.
func show(data []byte, limit int, allowed func(rune) bool) shown {
	s := shown{Size: len(data), Cut: len(data) > limit}
	s.Binary = !utf8.Valid(data) || bytes.ContainsFunc(data, func(r rune) bool { return !allowed(r) })
	if data = data[:min(len(data), limit)]; s.Binary {
		s.Text = hex.EncodeToString(data)
	} else {
		s.Text = strings.ToValidUTF8(string(data), "") // the cut may have split a character
	}
	return s
}

// showKey allows no invisible character, so that two different keys never look alike for that reason.
func showKey(key []byte) shown {
	s := show(key, keyBytesMax, unicode.IsGraphic)
	s.ID = hex.EncodeToString(key)
	return s
}

// inValue reports whether a value with a character can be text. Ordinary text has invisible characters,
// such as joiners and a byte order mark. Those that reorder a run of text could disguise it.
func inValue(r rune) bool {
	const whitespace, directionMarks = "\n\r\t", "\u061c\u200e\u200f"
	return !unicode.In(r, unicode.Cc, unicode.Bidi_Control) || strings.ContainsRune(whitespace+directionMarks, r)
}

// preview returns the start of a value, unless it is a Secret.
func preview(value []byte) shown {
	object := kubernetes.Parse(value)
	s := shown{Size: len(value), Hidden: true}
	if object == nil || !object.Secret() {
		s = show(value, previewBytesMax, inValue)
	}
	s.Kubernetes = object
	return s
}

// showValue returns a value as lines, and one of Kubernetes as a tree of fields. A Secret needs reveal.
func showValue(value []byte, reveal bool) shown {
	object := kubernetes.Parse(value)
	if object == nil {
		return showLines(value)
	}
	s := shown{Size: len(value), Hidden: object.Secret() && !reveal}
	if !s.Hidden {
		if s.Text, s.Cut = object.Tree(4 * valueBytesMax); s.Text == "" {
			s = showLines(value)
		}
	}
	s.Kubernetes = object
	return s
}

// showLines breaks JSON and binary values into lines, so that the page can compare them line by line.
func showLines(value []byte) shown {
	s, indented := show(value, valueBytesMax, inValue), &bytes.Buffer{}
	const nestingMax = 500 // indentation grows with the square of the nesting
	switch {
	case s.Binary:
		s.Text = hex.Dump(value[:min(len(value), valueBytesMax)])
	case !s.Cut && nesting(value) <= nestingMax && json.Indent(indented, value, "", "  ") == nil && indented.Len() <= 4*valueBytesMax:
		s.Text = indented.String()
	}
	return s
}

// nesting returns about how deeply brackets are nested.
func nesting(value []byte) (deepest int) {
	depth := 0
	for _, b := range value {
		switch b {
		case '{', '[':
			depth++
		case '}', ']':
			depth = max(0, depth-1)
		}
		deepest = max(deepest, depth)
	}
	return deepest
}

// keyParameter decodes a query parameter that holds a key in hexadecimal.
func keyParameter(r *http.Request, name string) ([]byte, error) {
	key, err := hex.DecodeString(r.URL.Query().Get(name))
	if err != nil {
		return nil, status.Errorf(codes.InvalidArgument, "query parameter %s must be hexadecimal", name)
	}
	return key, nil
}

// numberParameter decodes a query parameter that holds a number. A missing one is 0.
func numberParameter(r *http.Request, name string) (int64, error) {
	number, err := strconv.ParseInt(cmp.Or(r.URL.Query().Get(name), "0"), 10, 64)
	if err != nil || number < 0 {
		return 0, status.Errorf(codes.InvalidArgument, "query parameter %s must be a number that is not negative", name)
	}
	return number, nil
}
