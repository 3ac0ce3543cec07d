package history

import (
	"fmt"
	"maps"
	"slices"
	"unicode"
	"unicode/utf8"
)

// NeighbourError says that a prefix such as /app would delete a key such as /apple/config, although none of the wanted
// keys continues the prefix in that way.
type NeighbourError struct {
	Prefix string
	Key    []byte
}

func (e *NeighbourError) Error() string {
	return fmt.Sprintf("the prefix %q would also delete %q, which is outside %q; end the prefix with a slash",
		e.Prefix, e.Key, e.Prefix+"/")
}

// InWord reports whether a character is a part of a name, as opposed to a separator between names.
func InWord(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }

// sameWord stands for all characters that continue the last word of a prefix.
const sameWord = 'a'

// neighbours finds the deletions that a prefix selects only because it lacks a separator at its end. It groups keys
// by the character after the prefix.
type neighbours struct {
	prefix string
	// open is set if the prefix ends within a word.
	open bool
	// endsAtSeparator is set once a key has continued the prefix with a separator.
	endsAtSeparator bool
	wanted          map[rune]bool
	// deleted has the first deletion of each group.
	deleted map[rune][]byte
}

func newNeighbours(prefix string) *neighbours {
	last, _ := utf8.DecodeLastRuneInString(prefix)
	return &neighbours{prefix: prefix, open: InWord(last), wanted: map[rune]bool{'/': true}, deleted: map[rune][]byte{}}
}

// add records the action for a key, which must have the prefix.
func (n *neighbours) add(action Action, d Difference) {
	if !n.open {
		return
	}
	group, size := utf8.DecodeRune(d.Key()[len(n.prefix):])
	if size == 0 || InWord(group) {
		group = sameWord
	} else {
		n.endsAtSeparator = true
	}
	if d.Then != nil && size > 0 {
		n.wanted[group] = true
	}
	if action == Delete && n.deleted[group] == nil {
		n.deleted[group] = d.Key()
	}
}

// check returns a *NeighbourError for a deletion in a group without wanted keys.
func (n *neighbours) check() error {
	for _, group := range slices.Sorted(maps.Keys(n.deleted)) {
		if !n.wanted[group] {
			return &NeighbourError{Prefix: n.prefix, Key: n.deleted[group]}
		}
	}
	return nil
}
