// Package jsondepth limits the nesting of JSON while it is read.
//
// encoding/json recurses for each open bracket, up to 10,000 levels, and holds that stack while it waits for
// more input. An unfinished request of 10 kB could thus hold 2 MiB. A limit on the decoded value comes too late.
package jsondepth

import (
	"fmt"
	"io"
)

// levelsMax is the number of arrays and objects that may be open at once.
const levelsMax = 1000

// ErrTooDeep is the error of a reader whose JSON has passed the limit.
var ErrTooDeep = fmt.Errorf("holdfast: the JSON request is nested more than %d levels deep", levelsMax)

// Limit returns a reader of the JSON values in r. It ends before the first bracket that passes the limit, and
// from then on returns ErrTooDeep. It does not check the syntax.
func Limit(r io.Reader) io.Reader { return &reader{from: r} }

type reader struct {
	from  io.Reader
	depth int
	// escaped is set after a backslash in a string.
	inString, escaped bool
}

func (r *reader) Read(p []byte) (int, error) {
	if r.depth > levelsMax {
		return 0, ErrTooDeep
	}
	n, err := r.from.Read(p)
	for i, b := range p[:n] {
		switch {
		case r.escaped:
			r.escaped = false
		case b == '"':
			r.inString = !r.inString
		case r.inString:
			r.escaped = b == '\\'
		case b == '[' || b == '{':
			r.depth++
			if r.depth > levelsMax {
				return i, ErrTooDeep
			}
		case b == ']' || b == '}':
			r.depth--
		}
	}
	return n, err
}
