// Package command is the holdfast command: package program with the subcommand ctl.
package command

import (
	"context"
	"io"

	"github.com/holdfastdb/holdfast/cli/ctl"
	"github.com/holdfastdb/holdfast/deploy/internal/dev"
	"github.com/holdfastdb/holdfast/deploy/internal/program"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/process"
)

// heapHeadroom is how many bytes a busy process may allocate between garbage collections.
const heapHeadroom = 128 << 20

// Main runs the holdfast command and exits.
func Main() {
	process.Exec("holdfast", heapHeadroom, func(ctx context.Context, src config.Source, stdout, stderr io.Writer) error {
		return program.Run(ctx, src, stdout, stderr, ctl.Command(), dev.Command())
	})
}
