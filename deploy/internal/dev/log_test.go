package dev

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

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
