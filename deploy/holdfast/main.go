// Command holdfast runs all four services in one process as a replacement for etcd. It accepts
// etcd's flags and environment variables, and three instances form a cluster.
package main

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

func main() {
	process.Exec("holdfast", heapHeadroom,
		func(ctx context.Context, src config.Source, stdout, stderr io.Writer) error {
			return program.Run(ctx, src, stdout, stderr, ctl.Command(), dev.Command())
		})
}
