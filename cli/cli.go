// Package cli has the subcommands of holdfast that work on a cluster through its API, such as status,
// backup, undo and migrate. It only connects them to the program in the module deploy; each command is a
// package under internal.
package cli

import (
	"slices"

	"github.com/holdfastdb/holdfast/cli/internal/backup"
	"github.com/holdfastdb/holdfast/cli/internal/history"
	"github.com/holdfastdb/holdfast/cli/internal/migrate"
	"github.com/holdfastdb/holdfast/cli/internal/status"
	"github.com/holdfastdb/holdfast/cli/internal/top"
	"github.com/holdfastdb/holdfast/services/process/command"
)

// Commands returns all subcommands, the most common first. offline are the consensus node's commands, which
// work on its files, and extra are further commands of the program.
func Commands(offline, extra []command.Command) []command.Command {
	backups := backup.Command(history.DeclarePrefixRestore, history.BackupLog())
	return slices.Concat([]command.Command{status.Command()}, extra, history.Commands(),
		[]command.Command{top.Command(), backups, migrate.Standby()},
		migrate.Extend(offline))
}
