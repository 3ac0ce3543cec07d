package history

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/cluster/history"
)

func TestWordsForTheEndsOfAnInterval(t *testing.T) {
	now := time.Date(2026, 2, 10, 15, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		flag, text string
		want       history.When
	}{
		{"since", "today", history.When{Time: now.Add(-15 * time.Hour)}},
		{"since", "Yesterday", history.When{Time: now.Add(-39 * time.Hour)}},
		{"since", "now", history.When{Time: now.Add(-time.Millisecond), Ago: time.Millisecond}},
		{"until", "now", history.When{}},
	} {
		got, err := parseWhen(c.flag, c.text, now)
		require.NoError(t, err)
		require.Equal(t, c.want, got, c.text)
	}
}
