package history

import (
	"bufio"
	"fmt"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/holdfastdb/holdfast/cli/internal/backup/replay"
	"github.com/holdfastdb/holdfast/services/cluster/history"
)

// listing writes a page of changes as they arrive. Its writer keeps the error of finish.
type listing interface {
	add(history.Change) error
	finish(pageEnd)
}

// pageEnd says why a page has ended.
type pageEnd struct {
	listed int
	// next is the first revision of the next page, or 0.
	next int64
	// cut is set if the source has no older revisions.
	cut *history.CutError
	// compacted is the last change of the one selected key, if it exists and that change is before the cut.
	compacted int64
}

// table has columns of fixed widths, because the rows are not kept in memory.
type table struct {
	out     *bufio.Writer
	prefix  string
	started bool
}

func (t *table) add(c history.Change) error {
	const row = "%-9v  %-20s  %7s  %s\n"
	if !t.started {
		t.started = true
		fmt.Fprintf(t.out, row, "REVISION", "TIME", "SIZE", "CHANGE")
	}
	size := "-"
	if c.Deleted < c.Keys() {
		size = humanize.Bytes(uint64(c.ValueBytes))
	}
	_, err := fmt.Fprintf(t.out, row, c.Revision, showStamp(c.Time), size, describe(c, t.prefix)+undoNote(c))
	return err
}

// showStamp returns a local time, the bound of an uncertain one, or "unknown".
func showStamp(s history.Stamp) string {
	switch {
	case !s.At.IsZero():
		return s.At.Local().Format(time.DateTime)
	case !s.Latest.IsZero():
		return "<" + s.Latest.Local().Format(time.DateTime)
	case !s.Earliest.IsZero():
		return ">" + s.Earliest.Local().Format(time.DateTime)
	}
	return "unknown"
}

func (t *table) finish(end pageEnd) {
	switch {
	case end.listed > 0:
	case end.compacted != 0:
		fmt.Fprintf(t.out, "The key exists, and was last changed in revision %d.\n", end.compacted)
	case end.cut != nil:
		fmt.Fprintf(t.out, "No changes after revision %d.\n", end.cut.Oldest)
	default:
		fmt.Fprintln(t.out, "No changes.")
	}
	if end.next != 0 {
		fmt.Fprintf(t.out, "There are older changes. For the next page, add --until %d.\n", end.next)
	} else if end.cut != nil {
		fmt.Fprintf(t.out, "The list ends here because %v; %s.\n", end.cut, remedy(end.cut))
	}
}

// jsonChange is one change in the output. Every key is always present, and an unknown time is empty.
type jsonChange struct {
	Revision int64  `json:"revision"`
	Time     string `json:"time"`
	Earliest string `json:"earliest"`
	Latest   string `json:"latest"`
	Created  int64  `json:"created"`
	Updated  int64  `json:"updated"`
	Deleted  int64  `json:"deleted"`
	Key      []byte `json:"key"`
	Bytes    int64  `json:"value_bytes"`
	Summary  string `json:"summary"`
	Undo     bool   `json:"undo"`
	First    int64  `json:"first_revision"`
}

func changeForJSON(c history.Change, prefix string) jsonChange {
	format := func(t time.Time) string {
		if t.IsZero() {
			return ""
		}
		return replay.FormatTime(t.Add(time.Millisecond - 1)) // rounded up, so that it includes the change
	}
	return jsonChange{
		Revision: c.Revision, Time: format(c.Time.At), Earliest: format(c.Time.Earliest), Latest: format(c.Time.Latest),
		Created: c.Created, Updated: c.Updated, Deleted: c.Deleted, Key: append([]byte{}, c.Key...),
		Bytes: c.ValueBytes, Summary: describe(c, prefix) + undoNote(c),
		Undo: history.IsUndo(c.Undo), First: c.Revisions()[0],
	}
}

// jsonListing writes one object, with a line for each change.
type jsonListing struct {
	list   jsonList
	prefix string
}

func (j *jsonListing) add(c history.Change) error { return j.list.add(changeForJSON(c, j.prefix)) }

func (j *jsonListing) finish(end pageEnd) {
	var oldest int64
	if end.cut != nil {
		oldest = end.cut.Oldest
	}
	j.list.end(fmt.Sprintf(`"next_revision":%d,"compact_revision":%d,"mod_revision":%d`,
		end.next, oldest, end.compacted))
}
