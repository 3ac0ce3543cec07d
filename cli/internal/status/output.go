package status

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/process/command"
)

// row is one instance or process in the JSON output. Every key but verified, warnings and memory is always present.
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
	Memory   *memory   `json:"memory,omitempty"`
}

func newRow(i *statusv1.Instance) row {
	r := row{
		Name: i.GetName(), Address: i.GetAddress(), Version: cmp.Or(i.GetVersion(), unknown), Reason: i.GetReason(),
		Warnings: i.GetWarnings(), Memory: newMemory(i.GetMemory()),
		Role:   word(statusv1.Role_name[int32(i.GetRole())]),
		Health: word(statusv1.Health_name[int32(i.GetHealth())]),
		Lag:    i.Lag, //nolint:protogetter // nil means unknown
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

// event is one event in the JSON output.
type event struct {
	Time time.Time `json:"time"`
	Kind string    `json:"kind"`
	Text string    `json:"text"`
}

func newEvent(e *statusv1.Event) event {
	return event{time.Now().Add(-time.Duration(e.GetAgeMs()) * time.Millisecond).UTC().Round(time.Second), e.GetKind(), e.GetText()}
}

func writeJSON(w io.Writer, overview *statusv1.OverviewResponse) error {
	out := struct {
		ClusterID string    `json:"cluster_id"`
		Findings  []finding `json:"findings"`
		Processes []row     `json:"processes"`
		Instances []row     `json:"instances"`
		Events    []event   `json:"events,omitempty"`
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
	for _, e := range overview.GetEvents() {
		out.Events = append(out.Events, newEvent(e))
	}
	return command.WriteJSON(w, out)
}
