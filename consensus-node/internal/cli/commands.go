package cli

import (
	"context"
	"io"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/process"
)

// Commands returns the subcommands for the named program.
func Commands(program string) []process.Command {
	dump := process.Command{
		Use: "dump", Summary: "Print the Raft log of a stopped member as JSON lines.",
		Flags: func(f *pflag.FlagSet) { declareDataDir(f, &datadir.Dir{}) },
		Run: func(_ context.Context, src config.Source, stdout, _ io.Writer) error {
			return runDump(program+" log dump", src, stdout)
		},
	}
	dataDir := process.Command{
		Use: "data-dir", Summary: "Convert the data directory of a stopped etcd member, in place or into a new one.",
		Flags: new(migrateFlags).declare,
		Run: func(ctx context.Context, src config.Source, stdout, stderr io.Writer) error {
			return migrateDataDir(ctx, program+" migrate data-dir", src, stdout, stderr)
		},
	}
	return []process.Command{
		{Use: "snapshot", Summary: "Restore, inspect or export a snapshot file.", Commands: snapshotCommands(program)},
		{Use: "log", Summary: "Inspect the Raft log of a stopped member.", Commands: []process.Command{dump}},
		{Use: "migrate", Summary: "Move data from etcd to Holdfast.", Commands: []process.Command{dataDir}},
		resizeCommand(),
	}
}

// parseAsServer parses a command's flags as a server does, which also accepts one dash and --config-file. It returns
// false if the flags are invalid, or if it has printed the help.
func parseAsServer(set *config.Set, src config.Source, stdout io.Writer) (bool, error) {
	src.Env = nil // a Set would read the member's variables; package cmdline applies the command's
	outcome, err := set.Parse(src)
	if err == nil && outcome.Help {
		return false, set.WriteHelp(stdout)
	}
	return err == nil, err
}
