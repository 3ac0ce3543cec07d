// Package program is the standalone server with all subcommands but ctl, which takes over the process.
// Package embed does not import it, so a program that embeds a member links none of the subcommands.
package program

import (
	"context"
	"io"

	"github.com/holdfastdb/holdfast/cli"
	consensus "github.com/holdfastdb/holdfast/consensus-node/app"
	"github.com/holdfastdb/holdfast/deploy/internal/standalone"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/process"
	"github.com/holdfastdb/holdfast/services/process/command"
)

const examples = `  holdfast                                 Run one member for clients on localhost:2379
  holdfast ctl put greeting hello          Write a key; ctl has all commands of etcdctl
  holdfast status                          See whether the cluster works, and what to do if not
  holdfast undo last --prefix /app/        Take back the last change
  holdfast backup run --to /mnt/backup     Back up every change
  holdfast COMMAND --help                  See a command's flags; those of a member follow below
`

// commonFlags are the member's flags that --help lists.
var commonFlags = []string{
	"name", "data-dir", "listen-client-urls", "advertise-client-urls", "listen-peer-urls", "initial-advertise-peer-urls",
	"initial-cluster", "auto-membership", "auto-compaction-retention", "quota-backend-bytes", "cert-file", "key-file",
	"listen-console-urls", "log-level", "config-file",
	"unsafe-no-fsync", // controller-runtime's envtest passes it only if --help lists it
}

// Run runs the subcommand that the arguments name, or else the server. extra are further subcommands.
func Run(ctx context.Context, src config.Source, stdout, stderr io.Writer, extra ...command.Command) error {
	src.ReadFile = standalone.ReadConfigFile(src.ReadFile)
	return standalone.Serve(func(prog process.Program) error {
		prog.Summary = "Run a Holdfast member with all four services in one process, as a replacement for etcd."
		prog.Examples = examples
		declare := prog.Declare
		prog.Declare = func(set *config.Set) {
			declare(set)
			if standalone.RunsAsEtcd() {
				set.CommonFlags() // scripts look for any flag in etcd's help
			} else {
				set.CommonFlags(commonFlags...)
			}
		}
		prog.Commands = cli.Commands(consensus.Commands(), extra)
		return prog.Main(ctx, src, stdout, stderr)
	})
}
