// Package subcommand adds to a cmdline.Spec what a client of a cluster needs: etcdctl's variables, logs and progress.
package subcommand

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"strings"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/cli/internal/progress"
	"github.com/holdfastdb/holdfast/internal/cmdline"
	"github.com/holdfastdb/holdfast/services/logging"
	"github.com/holdfastdb/holdfast/services/process"
)

// Console is where a command writes. Results go to Stdout, and logs and progress to Stderr.
type Console struct {
	Stdout, Stderr io.Writer
	Logger         *slog.Logger
	Reporter       *progress.Reporter
	// Colour is set if Stdout is a terminal and the user has not turned colours off.
	Colour bool
}

// Action runs a command once its flags are parsed.
type Action func(context.Context, Console) error

// New returns a command. declare declares its flags, and returns the action that uses them.
func New(declare func(*pflag.FlagSet) Action, s cmdline.Spec) process.Command {
	return s.Command(func(f *pflag.FlagSet) cmdline.Action {
		act := declare(f)
		return func(ctx context.Context, env []string, stdout, stderr io.Writer) error {
			if err := connect.ApplyVariables(ctx, f, env); err != nil {
				return cmdline.BadInput("%v", err)
			}
			logger := logging.New(stderr, slog.LevelInfo, strings.Fields(s.Path)[0])
			if progress.IsTerminal(stderr) {
				logger = logging.NewConsole(stderr, slog.LevelInfo, "")
			}
			colour := progress.IsTerminal(stdout) && cmdline.Getenv(env, "NO_COLOR") == ""
			return act(ctx, Console{stdout, stderr, logger, progress.New(stderr, logger), colour})
		}
	})
}

// WriteJSON writes a command's result as indented JSON.
func WriteJSON(w io.Writer, result any) error {
	encoder := json.NewEncoder(w)
	encoder.SetIndent("", "  ")
	return encoder.Encode(result)
}
