package progress

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBarOnTerminal(t *testing.T) {
	for want, task := range map[string]struct {
		unit        Unit
		done, total int64
	}{
		"copying [=====               ]  25% 1/4 keys":          {Keys, 1, 4},
		"copying [====================] 100% 3.00 MiB/2.00 MiB": {Bytes, 3 << 20, 2 << 20},
		"copying 7 revisions":                                   {Revisions, 7, 0},
	} {
		var out strings.Builder
		running := (&Reporter{terminal: &out}).Start("copying", task.unit, task.total)
		running.Add(task.done)
		running.End()
		running.End()
		require.True(t, strings.HasSuffix(out.String(), "\r"+want+"\x1b[K\n"), "%q", out.String())
	}
}

func TestLogLinesOtherwise(t *testing.T) {
	var out strings.Builder
	task := New(&out, slog.New(slog.NewTextHandler(&out, nil))).Start("copying", Keys, 0)
	task.Set(3, 4)
	task.End()
	require.Contains(t, out.String(), "msg=copying done=3 total=4 unit=keys\n")
	require.NotContains(t, out.String(), "\r")
}
