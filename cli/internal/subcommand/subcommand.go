// Package subcommand is the frame of a client command: it parses the flags, answers --help and sets up the output.
package subcommand

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/cli/internal/progress"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/failure"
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

// Spec describes a command.
type Spec struct {
	// Path is the words after "holdfast", such as "backup list".
	Path string
	// Argument names the optional positional argument. It is empty if the command takes only flags.
	Argument string
	// Summary is one sentence. Details, if set, replaces it in the command's own help.
	Summary, Details string
	// Declare declares the flags, and returns the action that uses them.
	Declare func(*pflag.FlagSet) Action
}

// Command returns the command.
func (s Spec) Command() process.Command {
	name := s.Path[strings.LastIndex(s.Path, " ")+1:]
	return process.Command{Use: name + s.optional(), Summary: s.Summary, Flags: func(f *pflag.FlagSet) { s.Declare(f) }, Run: s.run}
}

func (s Spec) optional() string {
	if s.Argument == "" {
		return ""
	}
	return " [" + s.Argument + "]"
}

func (s Spec) run(ctx context.Context, src config.Source, stdout, stderr io.Writer) error {
	flags := pflag.NewFlagSet(s.Path, pflag.ContinueOnError)
	flags.SetOutput(io.Discard)
	act := s.Declare(flags)
	switch err := connect.Parse(ctx, flags, src); {
	case errors.Is(err, pflag.ErrHelp):
		const columns = 120
		_, err := fmt.Fprintf(stdout, "Usage: holdfast %s%s [flags]\n\n%s\n\n%s", s.Path, s.optional(), cmp.Or(s.Details, s.Summary), flags.FlagUsagesWrapped(columns))
		return err
	case err != nil:
		return BadInput("%v", err)
	case flags.NArg() > 0 && s.Argument == "":
		return BadInput("%s takes only flags", s.Path)
	case flags.NArg() > 1:
		return BadInput("%s takes one %s, but got %d arguments; quote a value that has spaces", s.Path, s.Argument, flags.NArg())
	}
	logger := logging.New(stderr, slog.LevelInfo, strings.Fields(s.Path)[0])
	if progress.IsTerminal(stderr) {
		logger = logging.NewConsole(stderr, slog.LevelInfo, "")
	}
	colour := progress.IsTerminal(stdout)
	for _, variable := range src.Env {
		colour = colour && (!strings.HasPrefix(variable, "NO_COLOR=") || variable == "NO_COLOR=")
	}
	return act(ctx, Console{stdout, stderr, logger, progress.New(stderr, logger), colour})
}

// BadInput returns the error for invalid flags or arguments.
func BadInput(format string, args ...any) error {
	return failure.New(failure.Config, fmt.Sprintf(format, args...)+" (see --help)")
}
