package history

import (
	"testing"
	"time"
	_ "time/tzdata" // the machine may have no zones

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestParseWhen(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	require.NoError(t, err)
	now := time.Date(2026, 2, 10, 15, 0, 0, 0, berlin)
	for text, want := range map[string]string{
		"10m":                             "2026-02-10T13:50:00Z",
		"1h30m":                           "2026-02-10T12:30:00Z",
		"2d":                              "2026-02-08T14:00:00Z",
		"10 minutes ago":                  "2026-02-10T13:50:00Z",
		"ten minutes ago":                 "2026-02-10T13:50:00Z",
		"Ten minutes ago":                 "2026-02-10T13:50:00Z",
		"A Day Ago":                       "2026-02-09T14:00:00Z",
		"noon":                            "2026-02-10T11:00:00Z",
		"Yesterday at noon":               "2026-02-09T11:00:00Z",
		"midnight":                        "2026-02-09T23:00:00Z",
		"Monday 14:05":                    "2026-02-09T13:05:00Z",
		"12 noon":                         "2026-02-10T11:00:00Z",
		"last Monday 14:05":               "2026-02-09T13:05:00Z",
		"last Tuesday 14:05":              "2026-02-03T13:05:00Z",
		"2pm wed":                         "2026-02-04T13:00:00Z",
		"Tuesday 14:05":                   "2026-02-10T13:05:00Z",
		"Tuesday 15:05":                   "2026-02-03T14:05:00Z",
		"an hour ago":                     "2026-02-10T13:00:00Z",
		"1 hour 5 min":                    "2026-02-10T12:55:00Z",
		"14:05":                           "2026-02-10T13:05:00Z",
		"9:05:30":                         "2026-02-10T08:05:30Z",
		"23:50":                           "2026-02-09T22:50:00Z",
		"14:05 UTC":                       "2026-02-09T14:05:00Z",
		"2:05 pm":                         "2026-02-10T13:05:00Z",
		"today 9am":                       "2026-02-10T08:00:00Z",
		"yesterday at 14:05":              "2026-02-09T13:05:00Z",
		"14:05 yesterday":                 "2026-02-09T13:05:00Z",
		"2026-01-31":                      "2026-01-30T23:00:00Z",
		"2025-7-1 14:05":                  "2025-07-01T12:05:00Z",
		"2026/01/31 14:05:06":             "2026-01-31T13:05:06Z",
		"2026-01-31t14:05":                "2026-01-31T13:05:00Z",
		"2026-01-31T14:05:06.5Z":          "2026-01-31T14:05:06.5Z",
		"2026-01-31T14:05:06,25-05":       "2026-01-31T19:05:06.25Z",
		"2026-01-31 14:05:06 +0530":       "2026-01-31T08:35:06Z",
		"2026-01-31 14:05:06 +0100 CET":   "2026-01-31T13:05:06Z",
		"2025-10-26 02:30 +02:00":         "2025-10-26T00:30:00Z",
		"Jan 31 14:05":                    "2026-01-31T13:05:00Z",
		"24 December":                     "2025-12-23T23:00:00Z",
		"January 31, 2026, 2pm":           "2026-01-31T13:00:00Z",
		"Sat Jan 31 14:05:06 CET 2026":    "2026-01-31T13:05:06Z",
		"Sat, 31 Jan 2026 14:05:06 +0000": "2026-01-31T14:05:06Z",
	} {
		got, err := ParseWhen(text, now)
		if assert.NoError(t, err, text) {
			assert.Equal(t, want, got.Time.UTC().Format(time.RFC3339Nano), text)
			assert.Zero(t, got.Revision, text)
		}
	}
	for text, want := range map[string]When{"1405": {Revision: 1405}, "90s": {Time: now.Add(-90 * time.Second), Ago: 90 * time.Second}} {
		got, err := ParseWhen(text, now)
		require.NoError(t, err)
		assert.Equal(t, want, got)
	}
	for want, texts := range map[string][]string{
		"must be a revision": {
			"", "yesterday", "25:00", "14:65", "01/02/2026", "2026-02-30", "10 months", "99999999999999999999", "0001-01-01T00:00:00Z", "14:05 15:05", "1.5",
			"ten", "1M", "afternoon", "Monday", "month 14:05", "twenty five minutes ago", "twenty 5 minutes ago",
		},
		"at least 1":       {"0", "-3"},
		"must be positive": {"-10m", "0s"},
		"is a Saturday":    {"Monday Jan 31 14:05"},
		"zone EST":         {"14:05 EST"},
		"twice or never":   {"2025-10-26 02:30", "2025-03-30 02:30"},
	} {
		for _, text := range texts {
			_, err := ParseWhen(text, now)
			assert.ErrorContains(t, err, want, text)
		}
	}
}

func TestAPrintedTimeCanBePassedAgain(t *testing.T) {
	at := time.Unix(1_770_000_000, 0)
	got, err := ParseWhen(FormatTime(at), at.Add(time.Hour))
	require.NoError(t, err)
	require.True(t, got.Time.Equal(at), got.Time)
	require.True(t, got.End().Equal(at.Add(time.Second-1)), "it includes its whole second")
}
