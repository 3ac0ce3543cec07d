package cmdline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/process"
)

// Spec describes a command of holdfast.
type Spec struct {
	// Path is the words after "holdfast", such as "backup list".
	Path string
	// Argument names the optional positional argument. It is empty if the command takes only flags.
	Argument string
	// NoArguments, if set, replaces "takes only flags" in the error for a positional argument.
	NoArguments string
	// Usage, if set, replaces what follows "holdfast" in the usage line.
	Usage string
	// Summary is one sentence. Details, if set, replaces it in the command's own help.
	Summary, Details string
	// CheckArguments, if set, replaces the check of the number of positional arguments. If a flag is invalid, it sees
	// those before that flag.
	CheckArguments func(*pflag.FlagSet) error
}

// Action runs a command once its flags are parsed.
type Action func(ctx context.Context, env []string, stdout, stderr io.Writer) error

// Command returns a command that parses its arguments and answers --help. declare declares the flags, and returns the
// action that uses them.
func (s Spec) Command(declare func(*pflag.FlagSet) Action) process.Command {
	optional := ""
	if s.Argument != "" {
		optional = " [" + s.Argument + "]"
	}
	run := func(ctx context.Context, src config.Source, stdout, stderr io.Writer) error {
		f := pflag.NewFlagSet(s.Path, pflag.ContinueOnError)
		f.SetOutput(io.Discard)
		act := declare(f)
		err := f.Parse(src.Args)
		if errors.Is(err, pflag.ErrHelp) {
			const columns = 120
			usage := cmp.Or(s.Usage, s.Path+optional+" [flags]")
			_, err := fmt.Fprintf(stdout, "Usage: holdfast %s\n\n%s\n\n%s",
				usage, cmp.Or(s.Details, s.Summary), f.FlagUsagesWrapped(columns))
			return err
		}
		if err := cmp.Or(s.checkArguments(f), err); err != nil {
			return BadInput("%v", err)
		}
		return act(ctx, src.Env, stdout, stderr)
	}
	name := s.Path[strings.LastIndex(s.Path, " ")+1:]
	return process.Command{
		Use: name + optional, Summary: s.Summary, Flags: func(f *pflag.FlagSet) { declare(f) }, Run: run,
	}
}

func (s Spec) checkArguments(f *pflag.FlagSet) error {
	switch {
	case s.CheckArguments != nil:
		return s.CheckArguments(f)
	case f.NArg() > 0 && s.Argument == "":
		return errors.New(s.Path + " " + cmp.Or(s.NoArguments, "takes only flags"))
	case f.NArg() > 1:
		return fmt.Errorf("%s takes one %s, but got %d arguments; quote a value that has spaces",
			s.Path, s.Argument, f.NArg())
	}
	return nil
}
