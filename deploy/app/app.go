// Package app is the holdfast command as a function, like the package app of each service.
package app

import (
	"context"
	"io"

	"github.com/holdfastdb/holdfast/deploy/internal/program"
	"github.com/holdfastdb/holdfast/services/config"
)

// Main runs the subcommand that src.Args names, or else a member, until it finishes or ctx ends.
// It lacks the subcommand ctl, because etcdctl reads os.Args and exits the process.
func Main(ctx context.Context, src config.Source, stdout, stderr io.Writer) error {
	return program.Run(ctx, src, stdout, stderr)
}
