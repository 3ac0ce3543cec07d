package assignment_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/lease-service/internal/assignment"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

func TestReach(t *testing.T) {
	// Each character is one second. In requests, f is a forwarded request, d a direct one, b both and
	// a dot none. In want, x means unreachable.
	for name, c := range map[string]struct{ requests, want string }{
		"no requests":          {"......", "......"},
		"no proxy can dial":    {"dffffff", "....xxx"},
		"one proxy can dial":   {"bbbbbbb", "......."},
		"short failures":       {"fffdfffdfff", "..........."},
		"single slow requests": {"f..f..f..f", ".........."},
		"recovery":             {"ffffddddddddddd", "...xxxxxxxxxx.."},
		"the proxies stop":     {"ffff...........", "...xxxxxxxxxx.."},
		"flapping":             {"ffffdddffffdddffffddd", "...xxxxxxxxxxxxxxxxxx"},
		"a relapse doubles the wait": {
			"ffffddddddddddffffddddddddddddddddddddd",
			"...xxxxxxxxxx....xxxxxxxxxxxxxxxxxxxx..",
		},
	} {
		var reach assignment.Reach
		got := []byte(c.requests)
		for i, request := range c.requests {
			now := time.Hour + time.Duration(i)*time.Second
			if request == 'f' || request == 'b' {
				reach.Forwarded(now, timing.Model{})
			}
			if request == 'd' || request == 'b' {
				reach.Direct()
			}
			if got[i] = 'x'; reach.Reachable(now) {
				got[i] = '.'
			}
		}
		require.Equal(t, c.want, string(got), name)
	}
}

func TestContact(t *testing.T) {
	// Each character is 250 ms. c is a confirmed heartbeat, and g means that expiries are delayed.
	for name, c := range map[string]struct{ confirmations, want string }{
		"start":         {"......c.c.c", "..........."},
		"a late one":    {"c..c.c", "......"},
		"a lost one":    {"c...c.c.c.c", "....gggg..."},
		"an open break": {"c.c......", "......ggg"},
	} {
		var contact assignment.Contact
		got := []byte(c.confirmations)
		for i, event := range c.confirmations {
			now := time.Hour + time.Duration(i)*250*time.Millisecond
			if event == 'c' {
				contact.Confirmed(now, timing.Model{})
			}
			if got[i] = '.'; contact.Grace(now, timing.Model{}) == time.Duration(assignment.GraceMax) {
				got[i] = 'g'
			}
		}
		require.Equal(t, c.want, string(got), name)
	}
}
