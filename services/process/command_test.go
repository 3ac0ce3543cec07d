package process_test

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/process"
	"github.com/holdfastdb/holdfast/services/process/command"
)

// runDemo runs a program whose server prints its --name and whose "snapshot restore" prints its
// arguments.
func runDemo(t *testing.T, args ...string) (string, error) {
	t.Helper()
	flags := process.Flags{
		Name: new(string), OTLPEndpoint: new(string), Profiles: new(bool),
		MetricsURLs: config.NewURLs(config.Listen), LogLevel: config.NewLogLevel(),
	}
	var stdout strings.Builder
	err := process.Program{
		Name: "demo", Summary: "Run a demo.", Flags: flags,
		Declare: func(set *config.Set) {
			set.Group("Demo", func(f *pflag.FlagSet) { f.StringVar(flags.Name, "name", "", "Name.") })
			flags.Declare(set)
		},
		Finish: func(config.Outcome) error { return nil },
		Run: func(context.Context, *process.Process) error {
			_, err := fmt.Fprintf(&stdout, "server %q", *flags.Name)
			return err
		},
		Commands: []command.Command{{Name: "snapshot", Summary: "Work with snapshots.", Commands: []command.Command{{
			Name: "restore", Argument: "FILE", Required: "the snapshot", Summary: "Restore a snapshot.",
			Declare: func(f *pflag.FlagSet) command.Run {
				skip := f.Bool("skip-hash-check", false, "Skip it.")
				return func(_ context.Context, in command.Input) error {
					_, err := fmt.Fprintln(in.Stdout, in.Path, in.Args, *skip)
					return err
				}
			},
		}}}},
	}.Main(t.Context(), config.Source{Args: args}, &stdout, io.Discard)
	return stdout.String(), err
}

func TestCommands(t *testing.T) {
	overview := []string{"Usage: demo [flags]", "Run a demo.", "  completion ", "  health ", "  help ", "  snapshot restore ", "  version ", "--name"}
	for args, want := range map[string][]string{
		"":                                 {`server ""`},
		"-name health":                     {`server "health"`},
		"--name version":                   {`server "version"`},
		"--help":                           overview,
		"help":                             overview,
		"version":                          {"demo Version: "},
		"version --help":                   {"Usage: demo version"},
		"help help":                        {"Usage: demo help [COMMAND]"},
		"health --help":                    {"Usage: demo health [flags]", "--listen-metrics-urls"},
		"help health":                      {"Usage: demo health [flags]"},
		"snapshot --help":                  {"Usage: demo snapshot COMMAND", "Restore a snapshot."},
		"help snapshot":                    {"Usage: demo snapshot COMMAND"},
		"help snapshot restore":            {"Usage: demo snapshot restore FILE [flags]", "--skip-hash-check"},
		"snapshot restore -- -f":           {"[snapshot restore] [-f] false"},
		"completion bash":                  {"__start_demo"},
		"completion zsh":                   {"#compdef demo"},
		"completion fish":                  {"complete -c demo"},
		"__complete sn":                    {"snapshot\t"},
		"__complete snapshot r":            {"restore\t"},
		"__complete help snapshot r":       {"restore\t"},
		"__complete completion z":          {"zsh\n"},
		"__complete --name x --log":        {"--log-level\t"},
		"__complete snapshot restore f --": {"--skip-hash-check\t"},
	} {
		out, err := runDemo(t, strings.Fields(args)...)
		require.NoError(t, err, args)
		for _, part := range want {
			require.Contains(t, out, part, args)
		}
		require.NotContains(t, out, "__describe", args)
	}
}

func TestCommandErrors(t *testing.T) {
	for args, want := range map[string]string{
		"nope":              `unknown command "nope" (see demo --help)`,
		"nope --help":       `unknown command "nope" (see demo --help)`,
		"help nope":         `unknown command "nope" (see demo --help)`,
		"snapshot nope":     `unknown command "nope" (see demo snapshot --help)`,
		"snapshot":          "snapshot requires a command: restore (see demo snapshot --help)",
		"snapshot restore":  "snapshot restore requires exactly one argument, the snapshot (see --help)",
		"version x":         "version takes no arguments (see demo version --help)",
		"completion csh":    "completion requires one argument: bash, zsh or fish (see demo completion --help)",
		"health --nope":     "unknown flag: --nope (see --help)",
		"nats://u:secret@h": `unknown command "` + config.Redact("nats://u:secret@h") + `" (see demo --help)`,
	} {
		out, err := runDemo(t, strings.Fields(args)...)
		require.EqualError(t, err, want, args)
		require.True(t, failure.Is(err, failure.Config), args)
		require.Empty(t, out, args)
	}
}
