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

// Spec describes a command.
type Spec struct {
	// Program is the name of the program, if that is not "holdfast".
	Program string
	// Path is the words after the program's name, such as "backup list".
	Path string
	// Argument names the positional argument. It is empty if the command takes only flags.
	Argument string
	// Required describes the argument if it is not optional, as in "the snapshot file".
	Required string
	// NoArguments, if set, replaces "takes only flags" in the error for a positional argument.
	NoArguments string
	// Usage, if set, replaces what follows the program's name in the usage line.
	Usage string
	// Summary is one sentence. Details, if set, replaces it in the command's own help.
	Summary, Details string
	// CheckArguments, if set, replaces the check of the number of positional arguments. If a flag is invalid, it sees
	// those before that flag.
	CheckArguments func(*pflag.FlagSet) error
}

// Action runs a command once its flags are parsed.
type Action func(ctx context.Context, env []string, stdout, stderr io.Writer) error

// Command returns a command that checks its arguments and answers --help. declare declares the flags, and returns the
// action that uses them.
func (s Spec) Command(declare func(*pflag.FlagSet) Action) process.Command {
	argument := ""
	if s.Required != "" {
		argument = " " + s.Argument
	} else if s.Argument != "" {
		argument = " [" + s.Argument + "]"
	}
	run := func(ctx context.Context, src config.Source, stdout, stderr io.Writer) error {
		f := pflag.NewFlagSet(s.Path, pflag.ContinueOnError)
		f.SetOutput(io.Discard)
		act := declare(f)
		var err error
		if words, applied := ctx.Value(wordsKey{}).([]word); applied {
			err = setFlags(f, words)
		} else { // for --help, and in a program that does not call Apply
			err = f.Parse(src.Args)
		}
		if errors.Is(err, pflag.ErrHelp) {
			const columns = 120
			usage := cmp.Or(s.Usage, s.Path+argument+" [flags]")
			_, err := fmt.Fprintf(stdout, "Usage: %s %s\n\n%s\n\n%s",
				cmp.Or(s.Program, "holdfast"), usage, cmp.Or(s.Details, s.Summary), f.FlagUsagesWrapped(columns))
			return err
		}
		if err := cmp.Or(s.checkArguments(f), RedactFlagError(err)); err != nil {
			return BadInput("%v", err)
		}
		if s.Required != "" && f.NArg() != 1 {
			return BadInput("%s requires exactly one argument, %s", s.Path, s.Required)
		}
		return act(ctx, src.Env, stdout, stderr)
	}
	name := s.Path[strings.LastIndex(s.Path, " ")+1:]
	return process.Command{
		Use: name + argument, Summary: s.Summary, Flags: func(f *pflag.FlagSet) { declare(f) }, Run: run,
	}
}

func (s Spec) checkArguments(f *pflag.FlagSet) error {
	switch {
	case s.CheckArguments != nil:
		return s.CheckArguments(f)
	case f.NArg() > 0 && s.Argument == "":
		return errors.New(s.Path + " " + cmp.Or(s.NoArguments, "takes only flags"))
	case f.NArg() > 1 && s.Required == "":
		return fmt.Errorf("%s takes one %s, but got %d arguments; quote a value that has spaces",
			s.Path, s.Argument, f.NArg())
	}
	return nil
}
