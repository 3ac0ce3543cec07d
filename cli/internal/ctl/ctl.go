// Package ctl implements `holdfast ctl`, which is etcdctl, linked from its own Go package. Only `defrag`
// without a --command-timeout has an implementation of its own. `alarm disarm` first looks for a fence,
// and `endpoint hashkv --cluster` first checks that it would reach each member. It also adds --password-file, and
// keeps secrets out of the output.
//
// etcdctl assumes that it owns the process: it reads os.Args and the environment, uses the standard
// streams, and exits. Only package command may import this one.
package ctl

import (
	"cmp"
	"context"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
	_ "unsafe" // for go:linkname

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/etcdctl/v3/ctlv3"

	"github.com/holdfastdb/holdfast/internal/cmdline"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/process"
)

// root is etcdctl's root command, which ctlv3 does not export.
//
//go:linkname root go.etcd.io/etcd/etcdctl/v3/ctlv3.rootCmd
var root *cobra.Command //nolint:gochecknoglobals // it is ctlv3's variable

// Importing ctlv3 enables abbreviations for all commands of the process. Holdfast's own must not have
// them, because each new command could break a script that uses one.
func init() { cobra.EnablePrefixMatching = false }

// Command returns the ctl subcommand.
func Command() process.Command {
	return process.Command{
		Use: "ctl COMMAND", Summary: "Run the built-in etcdctl, with its commands, flags and ETCDCTL_ variables.", Run: run,
		Flags: declareGlobal,
	}
}

func run(ctx context.Context, src config.Source, stdout, stderr io.Writer) error {
	signal.Reset(os.Interrupt, syscall.SIGTERM) // etcdctl does not follow the context that these cancel
	cobra.EnablePrefixMatching = true
	os.Args = append([]string{os.Args[0]}, src.Args...)
	if cmdline.IsCompletion(src.Args) {
		completeGlobalFlags(src.Args, stdout)
		return ctlv3.Start()
	}
	if err := cmp.Or(checkCommand(src.Args), exportVariables(src.Env), hideSecrets()); err != nil {
		return err
	}
	root.PersistentFlags().AddFlag(newFlags().Lookup("password-file")) // for the help
	src, err := usePasswordFile(ctx, src)
	if err != nil {
		return err
	}
	os.Args = append(os.Args[:1], src.Args...)
	go noteRefused(context.WithoutCancel(ctx), src, os.Stderr)
	if d := parseDefrag(src); d != nil {
		return d.run(ctx, stdout, stderr)
	}
	if err := cmp.Or(checkDisarm(ctx, src, stderr), checkHashKV(ctx, src)); err != nil {
		return err
	}
	ctlv3.MustStart()
	return nil
}

// exportVariables gives etcdctl the ETCDCTL_ variables that package cmdline has derived from HOLDFAST_ ones.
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
