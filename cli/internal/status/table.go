package status

import (
	"cmp"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mattn/go-runewidth"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/observe/logging"
)

// screen describes the output. The zero value is a file or a pipe, whose lines are neither wrapped nor coloured.
type screen struct {
	width  int
	colour bool
	// allMemory lists the memory budget of every process, however little of it is held.
	allMemory bool
}

// colours has the SGR parameters of severities and of health.
var colours = map[string]string{
	"failed": "1;31", "down": "1;31", "degraded": "33", "unhealthy": "33", "warning": "33", "ok": "32", "healthy": "32",
}

func (s screen) paint(word string) string {
	if !s.colour || colours[word] == "" {
		return word
	}
	return "\x1b[" + colours[word] + "m" + word + "\x1b[0m"
}

// line returns start, word in its colour, and text. It wraps text between words, and indents the further lines.
func (s screen) line(start, word, text string) string {
	const indent = "    "
	out, column := []string{start, s.paint(word)}, runewidth.StringWidth(start+word)
	for i, part := range strings.Split(text, " ") {
		switch width := runewidth.StringWidth(part); {
		case i == 0:
			out, column = append(out, part), column+width
		case s.width > 0 && column+1+width > s.width:
			out, column = append(out, "\n", indent, part), len(indent)+width
		default:
			out, column = append(out, " ", part), column+1+width
		}
	}
	return strings.Join(out, "") + "\n"
}

// writeTable writes the findings, worst first, then the processes, their memory and any events.
func (s screen) writeTable(w io.Writer, overview *statusv1.OverviewResponse) error {
	var text []string
	findings := slices.Clone(overview.GetVerdict().GetFindings())
	slices.SortStableFunc(findings, func(a, b *statusv1.Finding) int { return cmp.Compare(b.GetSeverity(), a.GetSeverity()) })
	for _, f := range findings {
		word := newFinding(f).Severity
		if f.GetSeverity() == statusv1.Severity_SEVERITY_OK && findings[0].GetSeverity() >= statusv1.Severity_SEVERITY_DEGRADED {
			word = "note" // "ok" would contradict the verdict in the first line
		}
		text = append(text, s.line("", word, ": "+logging.EscapeLine(f.GetText())))
		if f.GetNextStep() != "" {
			text = append(text, s.line("  ", "next", ": "+logging.EscapeLine(f.GetNextStep())))
		}
	}
	processes := overview.GetVerdict().GetProcesses()
	starts := align(cells(processes))
	text = append(text, "\n", s.line(starts[0], "HEALTH", ""))
	for n, i := range processes {
		r, reason := newRow(i), ""
		if r.Reason != "" {
			reason = " (" + logging.EscapeLine(r.Reason) + ")"
		}
		text = append(text, s.line(starts[n+1], r.Health, reason))
	}
	text = append(text, s.memoryLines(processes)...)
	if len(overview.GetEvents()) > 0 {
		text = append(text, "\nTIME (UTC)           EVENT\n")
	}
	for _, e := range overview.GetEvents() {
		text = append(text, s.line(newEvent(e).Time.Format(time.DateTime), "", "  "+logging.EscapeLine(e.GetText())))
	}
	_, err := io.WriteString(w, strings.Join(text, ""))
	return err
}

// cells returns the titles and the rows of the table, without its last column.
func cells(processes []*statusv1.Instance) [][]string {
	rows := [][]string{{"NAME", "ROLE", "ID", "ADDRESS", "VERSION", "LAG", "VERIFIED"}}
	for _, i := range processes {
		r, lag, verified := newRow(i), "", ""
		if r.Lag != nil {
			lag = strconv.FormatUint(*r.Lag, 10)
		}
		if age, ok := verifiedAge(i); ok {
			verified = age.Truncate(time.Second).String() + " ago"
		}
		row := []string{r.Name, r.Role, r.ID, r.Address, r.Version, lag, verified}
		for c, cell := range row {
			row[c] = cmp.Or(logging.EscapeLine(cell), "-")
		}
		rows = append(rows, row)
	}
	if !slices.ContainsFunc(processes, func(i *statusv1.Instance) bool { return i.VerifiedAgeMs != nil }) {
		// no member has verified its database yet
		for n, row := range rows {
			rows[n] = row[:len(row)-1]
		}
	}
	return rows
}

// align joins the cells of each row, and pads each to the width of its column.
func align(rows [][]string) []string {
	const padding = 2
	lines := make([]string, len(rows))
	for c := range rows[0] {
		width := 0
		for _, row := range rows {
			width = max(width, runewidth.StringWidth(row[c]))
		}
		for n, row := range rows {
			lines[n] += runewidth.FillRight(row[c], width+padding)
		}
	}
	return lines
}
