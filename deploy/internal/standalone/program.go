package standalone

import (
	"context"
	"io"

	consensus "github.com/holdfastdb/holdfast/consensus-node/app"
	"github.com/holdfastdb/holdfast/deploy/internal/status"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/process"
)

// program is the name of the process and of its traces.
const program = "holdfast"

// heapHeadroom is how many bytes a busy process may allocate between garbage collections.
const heapHeadroom = 128 << 20

// Main runs the holdfast command and exits.
func Main() { process.Exec(program, heapHeadroom, command) }

// command runs the subcommand that the arguments name, or else the server.
func command(ctx context.Context, src config.Source, stdout, stderr io.Writer) error {
	s := newSettings()
	return process.Program{
		Name: program, Composite: true, Flags: s.processFlags(), HealthURLs: s.proxy.ListenClientURLs,
		HealthHTTPURLs: s.proxy.HTTP.ListenURLs,
		Declare:        s.declare, Finish: s.finish, Run: s.run,
		Summary:  "Run a Holdfast member with all four services in one process, as a replacement for etcd.",
		Commands: append(consensus.Commands(program), status.Command()),
	}.Main(ctx, src, stdout, stderr)
}
