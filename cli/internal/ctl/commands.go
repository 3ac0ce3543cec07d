package ctl

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/process/command"
)

// newFlags returns a set with etcdctl's global flags, which prints nothing.
func newFlags() *pflag.FlagSet {
	f := pflag.NewFlagSet("ctl", pflag.ContinueOnError)
	f.SetOutput(io.Discard)
	command.DeclareEtcdctl(f)
	return f
}

// newLenientFlags is like newFlags, and skips the flags of etcdctl's commands.
func newLenientFlags() *pflag.FlagSet {
	f := newFlags()
	f.ParseErrorsAllowlist.UnknownFlags = true
	return f
}

// checkCommand returns an error for an unknown subcommand or help topic, for which etcdctl would print its help and
// exit with 0.
func checkCommand(args []string) error {
	root.InitDefaultHelpCmd()
	cmd, rest, err := root.Find(args)
	if err == nil && cmd.Name() == "help" {
		cmd, rest, _ = root.Find(rest) // an unknown topic remains in rest
	} else if err != nil {
		return nil //nolint:nilerr // etcdctl reports it, with suggestions
	}
	if !cmd.HasSubCommands() {
		return nil
	}
	f := newLenientFlags()
	f.BoolP("help", "h", false, "")
	f.AddFlagSet(cmd.Flags())
	setNothing := func(*pflag.Flag, string) error { return nil } // the values belong to etcdctl
	if f.ParseAll(rest, setNothing) != nil || f.NArg() == 0 {
		return nil //nolint:nilerr // etcdctl reports an invalid flag
	}
	name := f.Arg(0)
	if cmd.Name() == "snapshot" && slices.Contains([]string{"restore", "status", "export"}, name) {
		return failure.New(failure.Config, fmt.Sprintf("etcdctl has no command `snapshot %s`: "+
			"run `holdfast snapshot %[1]s` with the same arguments", name))
	}
	var known []string
	for _, sub := range cmd.Commands() {
		known = append(known, sub.Name())
	}
	return failure.New(failure.Config, fmt.Sprintf("unknown command %q: `holdfast ctl%s` has %s",
		config.RedactArgs([]string{name})[0], strings.TrimPrefix(cmd.CommandPath(), root.Name()), strings.Join(known, ", ")))
}

// completeGlobalFlags writes the global flags that complete the last argument. etcdctl hides them from its own
// completions.
func completeGlobalFlags(args []string, stdout io.Writer) {
	typed := args[len(args)-1]
	newFlags().VisitAll(func(flag *pflag.Flag) {
		if name := "--" + flag.Name; typed != "" && strings.HasPrefix(name, typed) {
			fmt.Fprintln(stdout, name)
		}
	})
}
