package history

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
)

// ErrMissingSlash is returned, wrapped, for a copy or a move whose keys show that a prefix lacks its last slash.
var ErrMissingSlash = errors.New("end both prefixes with a slash")

// renaming gives the keys of a copy or a move their new names.
type renaming struct {
	from, to string
	// inside is the last key that has continued from with a slash, and beside the last that has done so without one.
	inside, beside []byte
}

func (r *renaming) target(key []byte) []byte { return append([]byte(r.to), key[len(r.from):]...) }

// check returns ErrMissingSlash if a key would lose the slash after its prefix or get a second one, or if the keys so
// far are both under a prefix such as /app and beside it. Otherwise such a prefix is a stem, as in /job1 and /job2.
func (r *renaming) check(key []byte) error {
	rest := key[len(r.from):]
	if len(rest) == 0 {
		return nil
	}
	fromSlash, restSlash := strings.HasSuffix(r.from, "/"), bytes.HasPrefix(rest, []byte("/"))
	fromLast, _ := utf8.DecodeLastRuneInString(r.from)
	toLast, _ := utf8.DecodeLastRuneInString(r.to)
	switch {
	case fromSlash && !restSlash && InWord(toLast), !fromSlash && restSlash && toLast == '/':
		return fmt.Errorf("the key %q would become %q; %w", key, r.target(key), ErrMissingSlash)
	case !InWord(fromLast):
		return nil
	case restSlash:
		r.inside = key
	default:
		r.beside = key
	}
	if r.inside != nil && r.beside != nil {
		return fmt.Errorf("the key %q is outside %q, and would become %q; %w",
			r.beside, r.from+"/", r.target(r.beside), ErrMissingSlash)
	}
	return nil
}
