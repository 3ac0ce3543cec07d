package status

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

func TestTableOnATerminal(t *testing.T) {
	t.Parallel()
	overview := &statusv1.OverviewResponse{
		Verdict: &statusv1.Verdict{
			Findings: []*statusv1.Finding{
				{Severity: statusv1.Severity_SEVERITY_OK, Text: "It works"},
				{Severity: statusv1.Severity_SEVERITY_WARNING, Text: "Soon"},
				{Severity: statusv1.Severity_SEVERITY_FAILED, Text: "a is down", NextStep: "Restart it, or check its log and the network between the members."},
			},
			Processes: []*statusv1.Instance{{Name: "a", Role: statusv1.Role_ROLE_VOTER, Health: statusv1.Health_HEALTH_DOWN, Reason: "connection refused"}},
		},
		Events: []*statusv1.Event{{Text: "a\x1b started"}},
	}
	var out strings.Builder
	require.NoError(t, screen{width: 50, colour: true}.writeTable(&out, overview))
	table, events, _ := strings.Cut(strings.ReplaceAll(out.String(), "\x1b", "~"), "\nTIME")
	require.Equal(t, `~[1;31mfailed~[0m: a is down
  next: Restart it, or check its log and the
    network between the members.
~[33mwarning~[0m: Soon
note: It works

NAME  ROLE   ID  ADDRESS  VERSION  LAG  HEALTH
a     voter  -   -        unknown  -    ~[1;31mdown~[0m
    (connection refused)
`, table)
	require.Regexp(t, `:\d\d  a\\x1b started\n$`, events)
}
