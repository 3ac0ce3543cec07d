// Package upgrade checks the current programs against the recorded data of every release, and
// against the programs of the latest one. tests/faults/robustness has the rolling upgrade under load.
package upgrade

import (
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/testctx"
)

func TestMain(m *testing.M) {
	os.Exit(framework.Main(m, append(framework.SplitPrograms(), "holdfast", "etcd", "etcdutl", "etcdctl")...))
}

var bounded = testctx.Factory(time.Minute)

// run returns the combined output of a program that exits by itself.
func run(t *testing.T, path string, args ...string) (string, error) {
	t.Helper()
	output, err := exec.CommandContext(bounded(t), path, args...).CombinedOutput()
	return string(output), err
}

// flagLine matches a flag in help output, with the type of its value if it has one.
var flagLine = regexp.MustCompile(`(?m)^  (?:-(\w), |    )--([a-z0-9-]+)(?:\[=true\|false\])?(?: (\S+))?  `)

// Every flag in the released help is passed to the current program with a value of its type. An
// invalid value for a further flag stops the program after parsing, which reports all problems.
func TestReleasedFlagsStillParse(t *testing.T) {
	t.Parallel()
	values := map[string]string{
		"": "true", "string": "x", "file": "", "urls": "http://127.0.0.1:1", "duration": "1s", "float": "0.5",
		"int": "1", "uint": "1", "uint8": "1", "uint32": "1", "priority": "1", "name,...": "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
		"name=true|false,...": "InitialCorruptCheck=true", "limit": "1",
	}
	for _, program := range []string{"holdfast", "consensus-node", "proxy", "watch-hub", "lease-service"} {
		help := must(t, framework.Released(t, program), "--help")
		if strings.Contains(help, "--help-all") { // --help lists only the common flags
			help = must(t, framework.Released(t, program), "--help-all")
		}
		require.Contains(t, help, "--enable-pprof", "the help must list the rare flags too")
		flags := flagLine.FindAllStringSubmatch(help, -1)
		require.Len(t, flags, len(regexp.MustCompile(`(?m)^ {2,6}-`).FindAllString(help, -1)), help)
		require.NotEmpty(t, flags)
		var args []string
		for _, flag := range flags {
			name, kind := flag[2], flag[3]
			value, known := values[kind]
			switch choices := regexp.MustCompile(`[^|]+`).FindAllString(kind, -1); {
			case name == "help" || name == "help-all" || name == "version":
				_, err := run(t, framework.Program(t, program), "--"+name)
				require.NoError(t, err)
			case known:
				args = append(args, "--"+name+"="+value)
			default:
				require.Greater(t, len(choices), 1, "no sample value for --%s %s", name, kind)
				for _, choice := range choices {
					args = append(args, "--"+name+"="+choice)
				}
			}
		}
		output, err := run(t, framework.Program(t, program), append(args, "--enable-pprof=stop")...)
		require.Error(t, err)
		require.Regexp(t, `^`+program+`: invalid value `+strconv.Quote("stop")+` for --enable-pprof: [^;]*$`, output)
	}
}

func TestReleasedSubcommandFlagsRemain(t *testing.T) {
	t.Parallel()
	for _, command := range []string{
		"status", "top", "migrate run", "migrate status", "migrate cutover", "migrate abort", "history", "diff", "undo",
		"backup run", "backup list", "backup restore", "backup verify", "backup log",
	} {
		flagsRemain(t, "holdfast", command)
	}
	for _, command := range []string{
		"snapshot restore", "snapshot status", "snapshot export", "log dump", "migrate data-dir", "resize",
	} {
		flagsRemain(t, "holdfast", command)
		flagsRemain(t, "consensus-node", command)
	}
}

func flagsRemain(t *testing.T, program, command string) {
	t.Helper()
	args := append(strings.Fields(command), "--help")
	before, err := run(t, framework.Released(t, program), args...)
	require.NoError(t, err)
	now, err := run(t, framework.Program(t, program), args...)
	require.NoError(t, err)
	var have [][]string
	for _, flag := range flagLine.FindAllStringSubmatch(now, -1) {
		have = append(have, flag[1:], []string{"", flag[2], flag[3]}) // a flag may gain a short form
	}
	flags := flagLine.FindAllStringSubmatch(before, -1)
	require.NotEmpty(t, flags)
	for _, flag := range flags {
		require.Contains(t, have, flag[1:], command)
	}
}
