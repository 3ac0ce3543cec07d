package docs

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// Each program lists its commands, and each command prints the same help for --help and help.
func TestEveryCommandHasHelp(t *testing.T) {
	const common, offline = "completion,health,help,version", ",snapshot,snapshot restore,snapshot status,log,log dump"
	for program, commands := range map[string]string{
		"holdfast": common + offline + ",status", "consensus-node": common + offline,
		"proxy": common, "watch-hub": common, "lease-service": common,
	} {
		run := func(args string) string {
			out, err := exec.CommandContext(t.Context(), framework.Program(t, program), strings.Fields(args)...).Output()
			require.NoError(t, err, "%s %s", program, args)
			return string(out)
		}
		overview := run("--help")
		require.Equal(t, overview, run("help"))
		require.Equal(t, run("--version"), run("version"))
		for command := range strings.SplitSeq(commands, ",") {
			require.Contains(t, overview, "\n  "+command+" ")
			help := run(command + " --help")
			require.Contains(t, help, "Usage: "+program+" "+command)
			require.Equal(t, help, run("help "+command))
		}
	}
}

func TestTheHelpOfHoldfastFitsTwoScreens(t *testing.T) {
	run := func(flag string) string {
		out, err := exec.CommandContext(t.Context(), framework.Program(t, "holdfast"), flag).Output()
		require.NoError(t, err)
		return string(out)
	}
	short, full := run("--help"), run("--help-all")
	require.LessOrEqual(t, strings.Count(short, "\n"), 80)
	require.Contains(t, short, " --listen-client-urls ")
	require.Contains(t, short, "holdfast --help-all")
	require.NotContains(t, short, " --discovery-srv ")
	require.Contains(t, full, " --discovery-srv ")
	require.Contains(t, full, " --listen-client-urls ")
}
