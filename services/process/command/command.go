// Package command answers what the user typed. A [Program] finds the [Command] that the arguments name, parses its
// flags, completes them from variables, and passes the result to the command's [Run]. It also provides the commands
// help, version and completion.
//
// These rules hold for every command that has flags of its own:
//
//   - The variable HOLDFAST_NAME supplies the flag --name, unless a server reads that variable or the
//     flag confirms an action. An unknown variable gets a warning.
//   - A flag is not taken for the value of the flag before it.
//   - --prefix also works as etcdctl's switch, which turns the command's key into a prefix.
//   - etcdctl's connection flags are accepted, also before the command's name, and so are their ETCDCTL_ variables.
//   - A URL is not taken for the path of a file or directory to create.
//   - Endpoints lose their credentials, which no client sends, so that no output can show them.
//
// A server's settings follow etcd's syntax instead, and package config parses them.
package command

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/config"
)

// Command is a subcommand of a [Program]. It has one of Declare, RunWithSettings and Commands.
type Command struct {
	Name string
	// Summary is one sentence for command lists, shell completion and man pages.
	Summary string
	// Details, if set, replaces Summary in the command's own help. With RunWithSettings, it follows Summary.
	Details string
	// Usage, if set, replaces what follows the command's name in the usage line.
	Usage string

	// Argument names the positional argument. It is empty if the command takes only flags.
	Argument string
	// Required describes the argument if it is not optional, as in "the snapshot file".
	Required string
	// NoArguments, if set, replaces "takes only flags" in the error for a positional argument.
	NoArguments string
	// CheckArguments, if set, replaces the checks of the number of positional arguments, also that of Required. If a
	// flag is invalid, it sees those before that flag.
	CheckArguments func(*pflag.FlagSet) error

	// Declare declares the flags, and returns the function that uses them. It may be called several times.
	Declare func(*pflag.FlagSet) Run
	// ConfigGroup, if set, gives the declared flags a server's syntax, which also has one dash and --config-file.
	// It is their heading in the help.
	ConfigGroup string
	// WrapsEtcdctl marks the command that passes its arguments to etcdctl, and declares only the global flags.
	WrapsEtcdctl bool
	// ErrorCode, if not 0, is the exit code for every error but an [ExitError], including those of bad input.
	ErrorCode int

	// RunWithSettings is for a top-level command that takes the server's flags, variables and configuration file.
	RunWithSettings Run
	// ServerFlags names the server's flags that the help of such a command lists.
	ServerFlags []string

	Commands []Command
}

// Run runs a command whose flags are parsed.
type Run func(context.Context, Input) error

// Input is what a command runs with.
type Input struct {
	// Path is the words that name the command, such as "backup" and "list".
	Path []string
	// Flags have their values from the arguments and the variables.
	Flags *pflag.FlagSet
	// Args are the positional arguments. Unlike Flags.Args, they lack a key that --prefix has taken. A command that
	// wraps etcdctl gets all arguments, as they were typed.
	Args []string
	// Env is the environment, in which the ETCDCTL_ variables also have the values of their HOLDFAST_ equivalents.
	Env []string
	// ServerVariables has the names of the variables in Env that the server would read.
	ServerVariables []string
	// TLS has the server's TLS settings. It is nil except for RunWithSettings.
	TLS *config.TLS
	// ReadServerConfig returns the server's flags with the values in its configuration file. Those that the file sets
	// are Changed. It is nil for RunWithSettings.
	ReadServerConfig func(file string) (*pflag.FlagSet, error)
	Stdout, Stderr   io.Writer
}

// use returns the name, followed by any positional argument, as in "restore FILE".
func (c Command) use() string {
	switch {
	case c.Argument == "":
		return c.Name
	case c.Required != "":
		return c.Name + " " + c.Argument
	}
	return c.Name + " [" + c.Argument + "]"
}

// flags returns a new set with the declared flags.
func (c Command) flags() *pflag.FlagSet {
	f := newFlagSet()
	if c.Declare != nil {
		c.Declare(f)
	}
	return f
}

func newFlagSet() *pflag.FlagSet {
	f := pflag.NewFlagSet("", pflag.ContinueOnError)
	f.SetOutput(io.Discard)
	return f
}

// withErrorCode applies ErrorCode to the result of the command.
func (c Command) withErrorCode(err error) error {
	if _, hasCode := errors.AsType[ExitError](err); err == nil || hasCode || c.ErrorCode == 0 {
		return err
	}
	return ExitError{Code: c.ErrorCode, Text: err.Error()}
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

// Partial returns the error of a command that has done or printed only a part of what was asked for.
func Partial(format string, args ...any) error {
	const code = 4 // 2 and 3 have other meanings in all programs
	return ExitError{Code: code, Text: fmt.Sprintf(format, args...)}
}

func (e ExitError) Error() string { return e.Text }

// ExitStatus returns Code.
func (e ExitError) ExitStatus() int { return e.Code }

// WriteJSON writes a command's result as indented JSON.
func WriteJSON(w io.Writer, result any) error {
	encoder := json.NewEncoder(w)
	encoder.SetIndent("", "  ")
	return encoder.Encode(result)
}
