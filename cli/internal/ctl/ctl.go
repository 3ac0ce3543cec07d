// Package ctl implements `holdfast ctl`, which is etcdctl, linked from its own Go package. Only `defrag`
// without a --command-timeout has an implementation of its own. `alarm disarm` refuses to lift a fence,
// and `endpoint hashkv --cluster` first checks that it would reach each member. It also adds --password-file,
// applies --discovery-srv to every command, and keeps secrets out of the output.
//
// etcdctl assumes that it owns the process: it reads os.Args and the environment, uses the standard
// streams, and exits. Only the holdfast program may import this package.
package ctl

import (
	"cmp"
	"context"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.etcd.io/etcd/pkg/v3/cobrautl"

	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/process/command"
)

// Command returns the ctl subcommand.
func Command() command.Command {
	return command.Command{
		Name: "ctl", Argument: "COMMAND", Required: "a command of etcdctl", WrapsEtcdctl: true,
		Summary: "Run the built-in etcdctl, with its commands, flags and ETCDCTL_ variables.",
		Declare: func(f *pflag.FlagSet) command.Run {
			command.DeclareEtcdctl(f)
			return run
		},
	}
}

func run(ctx context.Context, in command.Input) error {
	src, stdout, stderr := config.Source{Args: in.Args, Env: in.Env}, in.Stdout, in.Stderr
	signal.Reset(os.Interrupt, syscall.SIGTERM) // etcdctl does not follow the context that these cancel
	// etcdctl accepts abbreviated commands. Holdfast's own do not, because each new one could break a script.
	cobra.EnablePrefixMatching = true
	os.Args = append([]string{os.Args[0]}, src.Args...)
	if command.IsCompletion(src.Args) {
		completeGlobalFlags(src.Args, stdout)
		return root.Execute()
	}
	err := cmp.Or(dropCredentials(src.Args), checkCommand(src.Args), exportVariables(src.Env), hideSecrets(),
		explainComparisons())
	if err != nil {
		return err
	}
	if src, err = useDiscovery(ctx, src); err != nil {
		return err
	}
	root.PersistentFlags().AddFlag(newFlags().Lookup("password-file")) // for the help
	src, err = usePasswordFile(ctx, src, valueOf(in.Flags.GetString)("password-file"))
	if err != nil {
		return err
	}
	os.Args = append(os.Args[:1], src.Args...)
	go noteRefused(context.WithoutCancel(ctx), src, os.Stderr)
	if d := parseDefrag(src); d != nil {
		return d.run(ctx, stdout, stderr)
	}
	if err := cmp.Or(checkDisarm(ctx, src), checkHashKV(ctx, src)); err != nil {
		return err
	}
	if root.Execute() != nil { // cobra has printed the error
		os.Exit(cobrautl.ExitError)
	}
	return nil
}

// exportVariables gives etcdctl the ETCDCTL_ variables that package command has derived from HOLDFAST_ ones.
func exportVariables(env []string) error {
	for _, entry := range env {
		if name, value, _ := strings.Cut(entry, "="); strings.HasPrefix(name, "ETCDCTL_") {
			if err := os.Setenv(name, value); err != nil {
				return err
			}
		}
	}
	return nil
}
