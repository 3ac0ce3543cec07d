package connect

import (
	"context"
	"log/slog"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/cli/internal/progress"
	"github.com/holdfastdb/holdfast/services/observe/logging"
	"github.com/holdfastdb/holdfast/services/process/command"
)

// Console is a command's input, and where it writes. Results go to Stdout, and logs and progress to Stderr.
type Console struct {
	command.Input
	Logger   *slog.Logger
	Reporter *progress.Reporter
	// Colour is set if Stdout is a terminal and the user has not turned colours off.
	Colour bool
}

// Action runs a command once its flags are parsed and its endpoints are known.
type Action func(context.Context, Console) error

// Command completes a command that is a client of clusters. declare declares its flags, and returns the action that
// uses them.
func Command(declare func(*pflag.FlagSet) Action, c command.Command) command.Command {
	c.Declare = func(f *pflag.FlagSet) command.Run {
		act := declare(f)
		return func(ctx context.Context, in command.Input) error {
			for _, cluster := range clustersOf(f) {
				if err := cluster.discover(ctx, f); err != nil {
					return command.BadInput("%v", err)
				}
			}
			logger := logging.New(in.Stderr, slog.LevelInfo, in.Path[0])
			if progress.IsTerminal(in.Stderr) {
				logger = logging.NewConsole(in.Stderr, slog.LevelInfo, "")
			}
			colour := progress.IsTerminal(in.Stdout) && command.Getenv(in.Env, "NO_COLOR") == ""
			return act(ctx, Console{in, logger, progress.New(in.Stderr, logger), colour})
		}
	}
	return c
}
