package status

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/observe/logging"
)

// Without --memory, the table lists the processes that hold at least 1/notableShare of their budget.
const notableShare = 10

// shownBytesLeast keeps holders out of the table whose size would be rounded to 0.
const shownBytesLeast = 64 << 10

// memory is a process's memory budget in the JSON output.
type memory struct {
	BudgetBytes int64            `json:"budget_bytes"`
	HeldBytes   map[string]int64 `json:"held_bytes"`
}

func newMemory(m *consensusv1.MemoryBudget) *memory {
	if m == nil {
		return nil
	}
	held := map[string]int64{}
	maps.Copy(held, m.GetHeldBytes())
	return &memory{m.GetSizeBytes(), held}
}

// memoryLines returns the table of who holds the budgets, largest holder first, or nothing if no process is listed.
func (s screen) memoryLines(processes []*statusv1.Instance) []string {
	rows, holders := [][]string{{"NAME", "BUDGET", "HELD"}}, []string{"HELD BY"}
	for _, p := range processes {
		held, size := p.GetMemory().GetHeldBytes(), p.GetMemory().GetSizeBytes()
		var sum int64
		var each []string
		for _, name := range slices.SortedFunc(maps.Keys(held), func(a, b string) int { return cmp.Or(cmp.Compare(held[b], held[a]), cmp.Compare(a, b)) }) {
			if sum += held[name]; held[name] >= shownBytesLeast {
				each = append(each, logging.EscapeLine(name)+" "+mebibytes(held[name]))
			}
		}
		if size > 0 && (s.allMemory || sum >= size/notableShare) {
			rows = append(rows, []string{cmp.Or(logging.EscapeLine(p.GetName()), "-"), mebibytes(size), mebibytes(sum)})
			holders = append(holders, cmp.Or(strings.Join(each, ", "), "-"))
		}
	}
	if len(rows) == 1 {
		return nil
	}
	lines := []string{"\n"}
	for n, start := range align(rows) {
		lines = append(lines, s.line(start, "", holders[n]))
	}
	return lines
}

func mebibytes(bytes int64) string { return fmt.Sprintf("%.1fMiB", float64(bytes)/(1<<20)) }
