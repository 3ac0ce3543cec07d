package cli

import (
	"context"
	"io"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir"
	"github.com/holdfastdb/holdfast/internal/cmdline"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/process"
)

// Commands returns the subcommands for the named program.
func Commands(program string) []process.Command {
	restore := process.Command{
		Use: "restore FILE", Summary: "Create a member's data directory from a snapshot of Holdfast or etcd.",
		Flags: new(restoreFlags).declare,
		Run: func(ctx context.Context, src config.Source, stdout, stderr io.Writer) error {
			return restoreSnapshot(ctx, program, src.Args, stdout, stderr)
		},
	}
	status := process.Command{
		Use: "status FILE", Summary: "Print the hash, revision, key count and size of a snapshot.",
		Flags: func(f *pflag.FlagSet) {
			declareFormat(f, new(string))
			cmdline.IgnoresEtcdctlFormat(f) // as etcdutl does
		},
		Run: func(_ context.Context, src config.Source, stdout, _ io.Writer) error {
			return snapshotStatus(program, src.Args, stdout)
		},
	}
	export := process.Command{
		Use: "export FILE", Summary: "Write an uncompressed copy of a snapshot, which etcd and earlier releases can restore.",
		Flags: new(exportFlags).declare,
		Run: func(ctx context.Context, src config.Source, stdout, stderr io.Writer) error {
			return exportSnapshot(ctx, program, src.Args, stdout, stderr)
		},
	}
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
		{Use: "snapshot", Summary: "Restore, inspect or export a snapshot file.", Commands: []process.Command{restore, status, export}},
		{Use: "log", Summary: "Inspect the Raft log of a stopped member.", Commands: []process.Command{dump}},
		{Use: "migrate", Summary: "Move data from etcd to Holdfast.", Commands: []process.Command{dataDir}},
		resizeCommand(),
	}
}
