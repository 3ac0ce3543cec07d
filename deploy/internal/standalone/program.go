package standalone

import (
	"context"
	"fmt"
	"io"
	"os"
	"sync"

	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/process"
)

// program is the name of the process and of its traces.
const program = "holdfast"

// Serve passes the server, as a program without subcommands, to main. It does so again each time that
// --auto-membership replaces the member.
func Serve(main func(process.Program) error) error { return serve(false, announce, main) }

func serve(embedded bool, ready readyFunc, main func(process.Program) error) error {
	for s := newSettings(); ; {
		s.embedded = embedded
		err := main(s.program(ready))
		if s = newSettings(); !s.node.RejoinAfter(err) {
			return err
		}
	}
}

// Embed runs a member with the given flags until ctx ends or the member fails. It reads no HOLDFAST_
// or ETCD_ variable and changes no process-wide setting. It calls ready with the advertised client
// URLs once the member serves. The member takes its memory budget from memoryLimit, in bytes.
func Embed(ctx context.Context, flags []string, memoryLimit int64, log io.Writer, ready func(urls []string)) error {
	var once sync.Once
	first := func(_ context.Context, _ *process.Process, urls *config.URLs) {
		once.Do(func() { ready(urls.Strings()) })
	}
	return serve(true, first, func(prog process.Program) error {
		return prog.Main(ctx, config.Source{Args: flags, ReadFile: os.ReadFile, MemoryLimit: memoryLimit}, log, log)
	})
}

// readyFunc is called once every service is ready.
type readyFunc func(ctx context.Context, p *process.Process, clientURLs *config.URLs)

func (s *settings) program(ready readyFunc) process.Program {
	return process.Program{
		Name: program, Composite: true, Audited: true, Flags: s.processFlags(), HealthURLs: s.proxy.ListenClientURLs,
		HealthHTTPURLs: s.proxy.HTTP.ListenURLs, Embedded: s.embedded,
		Declare: s.declare, Finish: s.finish,
		Run: func(ctx context.Context, p *process.Process) error { return s.run(ctx, p, ready) },
	}
}

// announce prints the ready line and notifies systemd.
func announce(_ context.Context, p *process.Process, clientURLs *config.URLs) {
	_, _ = fmt.Fprintf(p.Stdout, "holdfast: ready, clients at %s\n", clientURLs)
	p.NotifyReady()
}
