// Package upgrade checks the current programs against the data and flags of the released ones.
// tests/robustness has the rolling upgrade under load.
package upgrade

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/framework"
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

func eachRelease(t *testing.T, test func(*testing.T, framework.Release)) {
	t.Helper()
	eachOf(t, framework.Releases(), test)
}

func eachOf(t *testing.T, releases []framework.Release, test func(*testing.T, framework.Release)) {
	t.Helper()
	for _, release := range releases {
		t.Run(release.Commit, func(t *testing.T) {
			t.Parallel()
			release.Program(t, "holdfast") // skips before the test starts a cluster
			test(t, release)
		})
	}
}

// flagLine matches a flag in help output, with the type of its value if it has one.
var flagLine = regexp.MustCompile(`(?m)^  (?:-(\w), |    )--([a-z0-9-]+)(?:\[=true\|false\])?(?: (\S+))?  `)

// Every flag in the released help is passed to the current program with a value of its type. An
// invalid value for a further flag stops the program after parsing, which reports all problems.
func TestReleasedFlagsStillParse(t *testing.T) {
	t.Parallel()
	eachRelease(t, flagsStillParse)
}

func flagsStillParse(t *testing.T, release framework.Release) {
	values := map[string]string{
		"": "true", "string": "x", "file": "", "urls": "http://127.0.0.1:1", "duration": "1s", "float": "0.5",
		"int": "1", "uint": "1", "uint8": "1", "uint32": "1", "priority": "1", "name,...": "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
		"name=true|false,...": "InitialCorruptCheck=true", "limit": "1",
	}
	for _, program := range []string{"holdfast", "consensus-node", "proxy", "watch-hub", "lease-service"} {
		help, err := run(t, release.Program(t, program), "--help")
		require.NoError(t, err)
		if strings.Contains(help, "--help-all") { // --help lists only the common flags
			help = must(t, release.Program(t, program), "--help-all")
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
	eachRelease(t, func(t *testing.T, release framework.Release) {
		commands := []string{"snapshot restore", "snapshot status", "log dump"}
		if release != framework.Releases()[0] {
			commands = append(commands, "migrate data-dir")
			for _, command := range []string{
				"status", "top", "migrate run", "migrate status", "migrate cutover", "migrate abort",
				"backup run", "backup list", "backup restore", "backup verify",
			} {
				flagsRemain(t, release, "holdfast", command)
			}
		}
		if !slices.Contains(framework.Releases()[:2], release) {
			commands = append(commands, "resize")
			flagsRemain(t, release, "holdfast", "backup log")
		}
		if !slices.Contains(releasesWithoutCompression(), release) {
			commands = append(commands, "snapshot export")
		}
		if slices.Contains(releasesWithTimes(), release) {
			for _, command := range []string{"history", "diff", "undo"} {
				flagsRemain(t, release, "holdfast", command)
			}
		}
		for _, command := range commands {
			flagsRemain(t, release, "holdfast", command)
			flagsRemain(t, release, "consensus-node", command)
		}
	})
}

func flagsRemain(t *testing.T, release framework.Release, program, command string) {
	t.Helper()
	args := append(strings.Fields(command), "--help")
	before, err := run(t, release.Program(t, program), args...)
	require.NoError(t, err)
	now, err := run(t, framework.Program(t, program), args...)
	require.NoError(t, err)
	var have [][]string
	for _, flag := range flagLine.FindAllStringSubmatch(now, -1) {
		have = append(have, flag[1:])
	}
	flags := flagLine.FindAllStringSubmatch(before, -1)
	require.NotEmpty(t, flags)
	for _, flag := range flags {
		require.Contains(t, have, flag[1:], command)
	}
}
