package cli

import "github.com/holdfastdb/holdfast/services/process/command"

// Commands returns the subcommands snapshot, log, migrate and resize.
func Commands() []command.Command {
	dump := command.Command{
		Name: "dump", Summary: "Print the Raft log of a stopped member as JSON lines.",
		ConfigGroup: "Log", Declare: declareDump,
	}
	dataDir := command.Command{
		Name: "data-dir", Summary: "Convert the data directory of a stopped etcd member, in place or into a new one.",
		ConfigGroup: "Migration", Declare: declareMigrate,
	}
	return []command.Command{
		{Name: "snapshot", Summary: "Restore, inspect or export a snapshot file.", Commands: snapshotCommands()},
		{Name: "log", Summary: "Inspect the Raft log of a stopped member.", Commands: []command.Command{dump}},
		{Name: "migrate", Summary: "Move data from etcd to Holdfast.", Commands: []command.Command{dataDir}},
		resizeCommand(),
	}
}
