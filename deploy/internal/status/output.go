package status

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

// row is one instance or process in the JSON output. Every key but verified and warnings is always present.
type row struct {
	Name    string  `json:"name"`
	Role    string  `json:"role"`
	ID      string  `json:"id"`
	Address string  `json:"address"`
	Version string  `json:"version"`
	Lag     *uint64 `json:"lag"`
	Health  string  `json:"health"`
	Reason  string  `json:"reason"`

	Verified time.Time `json:"verified,omitzero"`
	Warnings []string  `json:"warnings,omitempty"`
}

func newRow(i *statusv1.Instance) row {
	r := row{
		Name: i.GetName(), Address: i.GetAddress(), Version: cmp.Or(i.GetVersion(), unknown), Reason: i.GetReason(),
		Warnings: i.GetWarnings(),
		Role:     word(statusv1.Role_name[int32(i.GetRole())]),
		Health:   word(statusv1.Health_name[int32(i.GetHealth())]),
		Lag:      i.Lag, //nolint:protogetter // nil means unknown
	}
	if age, ok := verifiedAge(i); ok {
		r.Verified = time.Now().Add(-age).UTC().Truncate(time.Second)
	}
	if i.GetMemberId() != 0 {
		r.ID = fmt.Sprintf("%x", i.GetMemberId())
	}
	return r
}

// verifiedAge returns the time since a member's database was last checked, if the member reports it.
func verifiedAge(i *statusv1.Instance) (age time.Duration, ok bool) {
	return time.Duration(i.GetVerifiedAgeMs()) * time.Millisecond, i.VerifiedAgeMs != nil
}

const unknown = "unknown"

// word turns an enum value's name, such as ROLE_WATCH_HUB, into "watch-hub".
func word(name string) string {
	_, name, _ = strings.Cut(name, "_")
	return cmp.Or(strings.ToLower(strings.ReplaceAll(name, "_", "-")), unknown)
}

// finding is one finding in the JSON output.
type finding struct {
	Severity string `json:"severity"`
	Text     string `json:"text"`
	NextStep string `json:"next_step"`
}

func newFinding(f *statusv1.Finding) finding {
	return finding{word(statusv1.Severity_name[int32(f.GetSeverity())]), f.GetText(), f.GetNextStep()}
}

func writeJSON(w io.Writer, overview *statusv1.OverviewResponse) error {
	out := struct {
		ClusterID string    `json:"cluster_id"`
		Findings  []finding `json:"findings"`
		Processes []row     `json:"processes"`
		Instances []row     `json:"instances"`
	}{ClusterID: fmt.Sprintf("%x", overview.GetClusterId())}
	for _, i := range overview.GetInstances() {
		out.Instances = append(out.Instances, newRow(i))
	}
	for _, p := range overview.GetVerdict().GetProcesses() {
		out.Processes = append(out.Processes, newRow(p))
	}
	for _, f := range overview.GetVerdict().GetFindings() {
		out.Findings = append(out.Findings, newFinding(f))
	}
	encoder := json.NewEncoder(w)
	encoder.SetIndent("", "  ")
	return encoder.Encode(out)
}

func writeTable(w io.Writer, overview *statusv1.OverviewResponse) error {
	const padding = 2
	var text []string
	for _, f := range overview.GetVerdict().GetFindings() {
		text = append(text, newFinding(f).Severity+": "+escape(f.GetText())+"\n")
		if f.GetNextStep() != "" {
			text = append(text, "  next: "+escape(f.GetNextStep())+"\n")
		}
	}
	processes := overview.GetVerdict().GetProcesses()
	titles := []string{"NAME", "ROLE", "ID", "ADDRESS", "VERSION", "LAG"}
	withVerified := slices.ContainsFunc(processes, func(i *statusv1.Instance) bool { return i.VerifiedAgeMs != nil })
	if withVerified { // older releases do not report it
		titles = append(titles, "VERIFIED")
	}
	text = append(text, "\n"+strings.Join(titles, "\t")+"\tHEALTH\n")
	for _, i := range processes {
		r, lag := newRow(i), ""
		if r.Lag != nil {
			lag = strconv.FormatUint(*r.Lag, 10)
		}
		if r.Reason != "" {
			r.Health += " (" + r.Reason + ")"
		}
		cells := []string{r.Name, r.Role, r.ID, r.Address, r.Version, lag}
		if age, ok := verifiedAge(i); ok {
			cells = append(cells, age.Truncate(time.Second).String()+" ago")
		} else if withVerified {
			cells = append(cells, "")
		}
		cells = append(cells, r.Health)
		for c, cell := range cells {
			cells[c] = cmp.Or(escape(cell), "-")
		}
		text = append(text, strings.Join(cells, "\t")+"\n")
	}
	table := tabwriter.NewWriter(w, 0, 0, padding, ' ', 0)
	if _, err := io.WriteString(table, strings.Join(text, "")); err != nil {
		return err
	}
	return table.Flush()
}

// escape replaces unprintable characters with Go escapes, so that a name cannot add rows to the table
// or send commands to the terminal.
func escape(text string) string {
	var b strings.Builder
	for _, r := range text {
		if strconv.IsPrint(r) {
			b.WriteRune(r)
		} else {
			b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
	}
	return b.String()
}
