package history

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/holdfastdb/holdfast/services/cluster/history"
)

// showKey returns a key as it is if it is one printable word, and otherwise as a quoted Go string.
func showKey(key []byte) string {
	if quoted := strconv.Quote(string(key)); len(key) == 0 || len(quoted) != len(key)+2 || bytes.ContainsRune(key, ' ') {
		return quoted
	}
	return string(key)
}

// count returns a number with its noun, as in "4,312 keys".
func count(n int64, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return humanize.Comma(n) + " " + noun
}

// term is a verb with the number of keys to which it applies.
type term struct {
	verb string
	keys int64
}

// enumerate returns a phrase such as "created 1 key and deleted 2 keys". It leaves out the terms without keys.
func enumerate(terms ...term) string {
	var parts []string
	for _, t := range terms {
		if t.keys > 0 {
			parts = append(parts, t.verb+" "+count(t.keys, "key"))
		}
	}
	if last := len(parts) - 1; last > 0 {
		return strings.Join(parts[:last], ", ") + " and " + parts[last]
	}
	return strings.Join(parts, "")
}

// describe returns a phrase such as "deleted 4,312 keys under /app/". prefix is the one that was asked for.
func describe(c history.Change, prefix string) string {
	terms := []term{{"created", c.Created}, {"updated", c.Updated}, {"deleted", c.Deleted}}
	for _, t := range terms {
		if t.keys == 1 && c.Keys() == 1 {
			return t.verb + " " + showKey(c.Key)
		}
	}
	// What the keys share after their last separator is usually a coincidence, such as the first digits of a number.
	if under := c.Key[:min(max(bytes.LastIndexAny(c.Key, "/:")+1, len(prefix)), len(c.Key))]; len(under) > 0 {
		return fmt.Sprintf("%s under %s", enumerate(terms...), showKey(under))
	}
	return enumerate(terms...)
}

// undoName returns a phrase such as "undo of revision 7" for a change that has a label.
func undoName(c history.Change) string {
	switch {
	case c.Undo.GetReverts() != 0:
		return fmt.Sprint("undo of revision ", c.Undo.GetReverts())
	case c.Undo.GetReturnsTo() != 0:
		return fmt.Sprint("undo back to revision ", c.Undo.GetReturnsTo())
	}
	return "import, copy or move"
}

// undoNote returns what follows the description of a change if it has a label.
func undoNote(c history.Change) string {
	switch first := c.Revisions()[0]; {
	case c.Undo == nil:
		return ""
	case c.Undo.GetIncomplete():
		return fmt.Sprintf(" (part of an %s)", undoName(c))
	case first != c.Revision:
		return fmt.Sprintf(" (%s, in revisions %d to %d)", undoName(c), first, c.Revision)
	}
	return fmt.Sprintf(" (%s)", undoName(c))
}
