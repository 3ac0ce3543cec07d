package ctl

import (
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	etcdctl "go.etcd.io/etcd/etcdctl/v3/ctlv3/command"
)

// root is the tree of etcdctl's commands. The etcdctl module exports each command, but not the tree. There is one
// tree per process, because the commands keep their flags in package variables.
var root = newRoot()

func newRoot() *cobra.Command {
	tree := &cobra.Command{Use: "etcdctl", Short: "The etcdctl that is built into Holdfast."}
	declareGlobalFlags(tree)
	tree.InitDefaultHelpFlag() // so that Find does not take the word after --help for its value
	tree.AddGroup(etcdctl.NewKVGroup(), etcdctl.NewClusterMaintenanceGroup(), etcdctl.NewConcurrencyGroup(),
		etcdctl.NewAuthenticationGroup(), etcdctl.NewUtilityGroup())
	for _, newCommand := range []func() *cobra.Command{
		etcdctl.NewAlarmCommand, etcdctl.NewAuthCommand, etcdctl.NewCheckCommand, etcdctl.NewCompactionCommand,
		etcdctl.NewCompletionCommand, etcdctl.NewDefragCommand, etcdctl.NewDelCommand, etcdctl.NewDowngradeCommand,
		etcdctl.NewElectCommand, etcdctl.NewEndpointCommand, etcdctl.NewGetCommand, etcdctl.NewLeaseCommand,
		etcdctl.NewLockCommand, etcdctl.NewMakeMirrorCommand, etcdctl.NewMemberCommand, etcdctl.NewMoveLeaderCommand,
		etcdctl.NewPutCommand, etcdctl.NewRoleCommand, etcdctl.NewSnapshotCommand, etcdctl.NewTxnCommand,
		etcdctl.NewUserCommand, etcdctl.NewVersionCommand, etcdctl.NewWatchCommand,
	} {
		tree.AddCommand(newCommand())
	}
	tree.AddCommand(etcdctl.NewOptionsCommand(tree))
	etcdctl.SetHelpCmdGroup(tree)

	printHelp := tree.HelpFunc()
	tree.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		printHelp(cmd, args)
		fmt.Fprintln(cmd.OutOrStdout(), `Run "holdfast ctl options" for the flags that every command accepts.`)
	})
	return tree
}

// declareGlobalFlags declares the flags that etcdctl's commands look up by name. As in etcdctl, only the command
// "options" lists them.
func declareGlobalFlags(tree *cobra.Command) {
	flags := tree.PersistentFlags()
	flags.StringP("write-out", "w", "simple", "Output format: simple, table, json, fields or protobuf.")
	flags.Bool("debug", false, "Log what the client does.")
	newFlags().VisitAll(func(flag *pflag.Flag) {
		if flags.Lookup(flag.Name) == nil && flag.Name != "password-file" { // etcdctl lacks that flag
			flags.AddFlag(flag)
		}
	})
	flags.VisitAll(func(flag *pflag.Flag) { flag.Hidden = true })

	formats := []string{"fields", "json", "protobuf", "simple", "table"}
	complete := cobra.FixedCompletions(formats, cobra.ShellCompDirectiveDefault)
	_ = tree.RegisterFlagCompletionFunc("write-out", complete) // it fails only for an unknown flag, or a second call
}
