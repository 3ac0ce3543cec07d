// Package app is the holdfast command as a function, like the package app of each service.
package app

import (
	"context"
	"io"

	"github.com/holdfastdb/holdfast/deploy/internal/command"
	"github.com/holdfastdb/holdfast/services/config"
)

// Main runs the subcommand that src.Args names, or else a member, until it finishes or ctx ends.
// The subcommand ctl is etcdctl, which uses the process's own streams and may exit the process.
func Main(ctx context.Context, src config.Source, stdout, stderr io.Writer) error {
	return command.Run(ctx, src, stdout, stderr)
}
