// Package command is the holdfast command: the standalone server and the table of subcommands. Package embed
// does not import it, so a program that embeds a member links none of the subcommands.
package command

import (
	"context"
	"io"

	consensus "github.com/holdfastdb/holdfast/consensus-node/app"
	"github.com/holdfastdb/holdfast/deploy/internal/backup"
	"github.com/holdfastdb/holdfast/deploy/internal/ctl"
	"github.com/holdfastdb/holdfast/deploy/internal/migrate"
	"github.com/holdfastdb/holdfast/deploy/internal/standalone"
	"github.com/holdfastdb/holdfast/deploy/internal/status"
	"github.com/holdfastdb/holdfast/deploy/internal/top"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/process"
)

// heapHeadroom is how many bytes a busy process may allocate between garbage collections.
const heapHeadroom = 128 << 20

const examples = `  holdfast                                 Run one member for clients on localhost:2379
  holdfast ctl put greeting hello          Write a key; ctl has all commands of etcdctl
  holdfast status                          See whether the cluster works, and what to do if not
  holdfast status --events                 See what has happened to it
  holdfast top                             See who causes the load
  holdfast backup run --to /mnt/backup     Back up every change
  holdfast COMMAND --help                  See a command's flags; those of a member follow below
`

// Main runs the holdfast command and exits.
func Main() { process.Exec("holdfast", heapHeadroom, Run) }

// Run runs the subcommand that the arguments name, or else the server.
func Run(ctx context.Context, src config.Source, stdout, stderr io.Writer) error {
	return standalone.Serve(func(prog process.Program) error {
		prog.Summary = "Run a Holdfast member with all four services in one process, as a replacement for etcd."
		prog.Examples = examples
		prog.Commands = append([]process.Command{status.Command(), ctl.Command(), top.Command(), backup.Command()},
			migrate.Extend(consensus.Commands(prog.Name))...)
		return prog.Main(ctx, src, stdout, stderr)
	})
}
