package dev

import (
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/observe/logging"
)

func TestWarningsAreFoundInEachFormat(t *testing.T) {
	for _, newLogger := range []func(io.Writer, slog.Level, string) *slog.Logger{logging.New, logging.NewConsole} {
		var out strings.Builder
		w := &warnings{out: &out, seen: map[string]bool{}}
		logger := newLogger(&memberLog{name: "m1", warnings: w}, slog.LevelDebug, "")
		logger.Warn("too early")
		logger.Warn("--unsafe-no-fsync is set")
		logger.Warn("--max-snapshots is ignored")
		w.showAll(true)
		logger.Info("a", "key", `level=warn msg=a "level":"warn","msg":"a"`)
		for i := range 2 {
			logger.Warn(`the "b" key`, "attempt", i)
			logger.Warn(`the "c" key`, "attempt", i)
			logger.Error("d", "attempt", i)
		}
		require.Regexp(t, `^m1 \| .*--max-snapshots.*\n.*"b.*\n.*"c.*\n.*error.*\n$`, out.String())
	}
}

func TestEachWarningIsPrintedOnce(t *testing.T) {
	file, err := os.Create(filepath.Join(t.TempDir(), "log"))
	require.NoError(t, err)
	defer file.Close()
	var out strings.Builder
	log := &memberLog{name: "m1", file: file, warnings: &warnings{out: &out, seen: map[string]bool{}}}
	fmt.Fprintln(log, `{"level":"warn","msg":"too early"}`)
	log.warnings.showAll(true)
	fmt.Fprint(log, "not a record\n"+`{"level":"info","msg":"a"}`+"\n"+`{"level":"warn",`)
	fmt.Fprintln(log, `"msg":"b"}`+"\n"+`{"level":"warn","msg":"b"}`+"\n"+`{"level":"error","msg":"c"}`)
	require.Equal(t, `m1 | {"level":"warn","msg":"b"}`+"\n"+`m1 | {"level":"error","msg":"c"}`+"\n", out.String())

	for i := range 2 * warningsMax {
		fmt.Fprintf(log, `{"level":"warn","msg":"%d"}`+"\n", i)
	}
	require.Equal(t, warningsMax, strings.Count(out.String(), "m1 | "))
	whole, err := os.ReadFile(file.Name())
	require.NoError(t, err)
	require.Equal(t, 6+2*warningsMax, strings.Count(string(whole), "\n"))
}
