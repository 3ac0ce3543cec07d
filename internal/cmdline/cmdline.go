// Package cmdline is the frame of a subcommand, [Spec], and the rules that [Apply] puts before every subcommand:
//
//   - The variable HOLDFAST_NAME supplies the flag --name, unless a server reads that variable or the
//     flag confirms an action. An unknown variable gets a warning.
//   - A flag is not taken for the value of the flag before it.
//   - --prefix also works as etcdctl's switch, which turns the command's key into a prefix.
//   - etcdctl's connection flags are accepted, also before the command's name.
//   - A URL is not taken for the path of a file or directory to create.
//   - Endpoints lose their credentials, which no client sends, so that no output can show them.
//
// Apply parses the arguments once, into words, on which the rules work. A [Spec] sets its flags from those
// words. A command with a parser of its own, such as etcdctl's or the server's, gets their text.
//
// The package learns a command's flags from [process.Command.Flags], so that must declare all of them.
// A command that passes its arguments to etcdctl declares only some, and sets ParseErrorsAllowlist.UnknownFlags.
package cmdline

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/failure"
	"github.com/holdfastdb/holdfast/services/process"
)

// Apply returns the program with the rules applied to each command that has Run and Flags.
func Apply(prog process.Program) process.Program {
	t := &tree{program: prog.Name, commands: prog.Commands}
	declare := prog.Declare
	prog.Declare = func(set *config.Set) {
		t.server = set
		declare(set)
	}
	prog.Commands = t.wrap(prog.Commands)
	return prog
}

// tree is a program's server and commands.
type tree struct {
	program  string
	server   *config.Set
	commands []process.Command
}

func (t *tree) wrap(commands []process.Command) []process.Command {
	wrapped := slices.Clone(commands)
	for i, c := range commands {
		wrapped[i].Commands = t.wrap(c.Commands)
		if c.Run != nil && c.Flags != nil {
			wrapped[i].Run = func(ctx context.Context, src config.Source, stdout, stderr io.Writer) error {
				return t.run(ctx, c, src, stdout, stderr)
			}
		}
	}
	return wrapped
}

const variablesHelp = `
Each flag --some-flag also has a variable HOLDFAST_SOME_FLAG, unless it confirms or forces an action.
`

func (t *tree) run(ctx context.Context, c process.Command, src config.Source, stdout, stderr io.Writer) error {
	if IsCompletion(src.Args) && flagsOf(c).ParseErrorsAllowlist.UnknownFlags {
		return c.Run(ctx, src, stdout, stderr)
	}
	call := &call{tree: t, flags: flagsOf(c), stderr: stderr, env: src.Env}
	call.split(src.Args)
	if call.isOn("help") && !call.passesOn() {
		src.Args = []string{"--help"} // a flag before it would take it for its value
		err := c.Run(ctx, src, stdout, stderr)
		if err == nil {
			_, err = io.WriteString(stdout, variablesHelp)
		}
		return err
	}
	steps := []func() error{
		call.checkValues, call.dropUnused, call.checkLacking, call.applyVariables, call.checkPaths, call.dropCredentials,
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return call.nameVariables(err)
		}
	}
	src.Args, src.Env = textOf(call.words), call.env
	return call.nameVariables(c.Run(context.WithValue(ctx, wordsKey{}, call.words), src, stdout, stderr))
}

// wordsKey is the context key of a command's words. The signature of [process.Command.Run] is released, and has
// no place for them.
type wordsKey struct{}

// call is one run of a command. Its steps rewrite words and env.
type call struct {
	*tree
	flags  *pflag.FlagSet
	stderr io.Writer
	words  []word
	env    []string
}

func flagsOf(c process.Command) *pflag.FlagSet {
	f := pflag.NewFlagSet(c.Use, pflag.ContinueOnError)
	if c.Flags != nil {
		c.Flags(f)
	}
	if f.Lookup("help") == nil {
		f.BoolP("help", "h", false, "")
	}
	return f
}

// passesOn reports whether the command has flags that it does not declare.
func (c *call) passesOn() bool { return c.flags.ParseErrorsAllowlist.UnknownFlags }

func (c *call) warn(format string, args ...any) {
	fmt.Fprintf(c.stderr, "%s: warning: %s\n", c.program, fmt.Sprintf(format, args...))
}

// BadInput returns the error for invalid flags or arguments.
func BadInput(format string, args ...any) error {
	return failure.New(failure.Config, config.Redact(fmt.Sprintf(format, args...))+" (see --help)")
}

// ExitError sets the exit code of a command; see failure.ExitCode. Nothing is printed for an empty Text.
type ExitError struct {
	Code int
	Text string
}

func (e ExitError) Error() string { return e.Text }

// ExitStatus returns Code.
func (e ExitError) ExitStatus() int { return e.Code }

func commandName(c process.Command) string {
	name, _, _ := strings.Cut(c.Use, " ")
	return name
}
