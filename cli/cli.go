// Package cli has the subcommands of holdfast that work on a cluster through its API, such as status,
// backup, undo and migrate. It only connects them to the program in the module deploy; each command is a
// package under internal.
package cli

import (
	"context"
	"io"
	"slices"

	"github.com/holdfastdb/holdfast/cli/internal/backup"
	"github.com/holdfastdb/holdfast/cli/internal/history"
	"github.com/holdfastdb/holdfast/cli/internal/migrate"
	"github.com/holdfastdb/holdfast/cli/internal/status"
	"github.com/holdfastdb/holdfast/cli/internal/top"
	"github.com/holdfastdb/holdfast/internal/cmdline"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/process"
)

// Commands returns all subcommands, the most common first. offline are the consensus node's commands, which
// work on its files, and extra are further commands of the program.
func Commands(offline, extra []process.Command) []process.Command {
	return slices.Concat([]process.Command{status.Command()}, extra, history.Commands(),
		[]process.Command{top.Command(), backup.Command(), migrate.Standby()},
		migrate.Extend(offline))
}

// Run applies the rules that all commands share, and runs the program.
func Run(ctx context.Context, prog process.Program, src config.Source, stdout, stderr io.Writer) error {
	prog = cmdline.Apply(prog)
	prog.Commands = history.WithExitCodes(prog.Commands)
	var err error
	if src.Args, err = cmdline.Arguments(prog, src, stderr); err != nil {
		return err
	}
	return prog.Main(ctx, src, stdout, stderr)
}
