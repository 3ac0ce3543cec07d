// Package process is the skeleton of every Holdfast server program. It parses flags, dispatches
// subcommands, and sets up logging, tracing, metrics, the network and the bus. A program supplies its
// flags, its own subcommands and a function that builds and runs its parts. Every program also gets
// etcd's TLS, logging and tracing flags, and the commands help, version, health and completion.
//
// Logs, traces and metrics never block the program: output that its reader does not accept in time
// is dropped and counted.
package process

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/pflag"
	"google.golang.org/grpc/grpclog"

	"github.com/holdfastdb/holdfast/services/audit"
	"github.com/holdfastdb/holdfast/services/clock"
	"github.com/holdfastdb/holdfast/services/collector"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/fair"
	"github.com/holdfastdb/holdfast/services/lifecycle"
)

// Exec is the body of a main function. It applies the process-wide settings, calls main with the
// real arguments and streams until SIGINT or SIGTERM, and exits with the code for main's error.
// A crash ends the process with SIGABRT. heapHeadroom is the argument of collector.Pace.
func Exec(name string, heapHeadroom uint64, main func(ctx context.Context, src config.Source, stdout, stderr io.Writer) error) {
	crashBySignal()
	collector.Pace(heapHeadroom)
	clock.Slacken()
	stderr := asOutput(os.Stderr)
	if os.Getenv("GRPC_GO_LOG_SEVERITY_LEVEL") == "" { // by default gRPC writes its errors straight to stderr, as plain text
		grpclog.SetLoggerV2(newGRPCLogger(stderr))
	}
	code := lifecycle.Main(name, stderr, func(ctx context.Context) error {
		return main(ctx, config.Process(os.Args[1:]), os.Stdout, stderr)
	})
	stderr.flush()
	os.Exit(code)
}

// Program describes one server program.
type Program struct {
	// Name appears in help, errors, logs and traces.
	Name string
	// Summary is one sentence for the help text and the man page.
	Summary string
	// Examples are lines for the top of the help text. They may be empty.
	Examples string
	// Commands are the program's own subcommands, the most common first.
	Commands []Command
	// Flags are the shared settings. Declare must declare them along with the program's own.
	Flags   Flags
	Declare func(*config.Set)
	// Finish completes and validates the settings after parsing.
	Finish func(config.Outcome) error
	// HealthURLs are the client URLs that the health command queries; nil means the metrics URLs.
	HealthURLs *config.URLs
	// HealthHTTPURLs replace HealthURLs if they are set and not empty.
	HealthHTTPURLs *config.URLs
	// Composite marks a program of several services, each of which logs under its own component.
	Composite bool
	// Audited adds the flags of the audit log; see Process.Audit.
	Audited bool
	// Embedded marks a program that runs inside another one, whose signal handling and OpenTelemetry
	// error handler it must leave alone.
	Embedded bool
	// Run builds the program's parts and passes them to Process.Run.
	Run func(ctx context.Context, p *Process) error
}

// Main runs the subcommand that the first argument names. If that argument is a flag or missing, it
// parses src and runs the server, or answers --help or --version.
func (prog Program) Main(ctx context.Context, src config.Source, stdout, stderr io.Writer) error {
	set := config.NewSet(prog.commandName())
	prog.Declare(set)
	security := &config.TLS{}
	security.Declare(set)
	logs, tracing := &logSettings{}, &etcdTracing{}
	logs.declare(set)
	tracing.declare(set)
	var auditing audit.Config
	if prog.Audited {
		declareAudit(set, &auditing)
	}
	var reusePort bool
	set.Group("Sockets", func(f *pflag.FlagSet) {
		f.BoolVar(&reusePort, "socket-reuse-port", false, "Set SO_REUSEPORT on listeners, so that another process can bind the same ports.")
	})
	root := prog.commandTree(set, security, src) //nolint:contextcheck // commands get ctx from ExecuteContext
	// Cobra never sees the server's arguments: it would take "health" in "-name health" for a command.
	if len(src.Args) > 0 && !strings.HasPrefix(src.Args[0], "-") {
		root.SetArgs(src.Args)
		root.SetOut(stdout)
		root.SetErr(stderr)
		return root.ExecuteContext(ctx)
	}
	// Beside other flags, -v remains a flag of etcd 0.x, which etcd accepts and ignores.
	if slices.Equal(src.Args, []string{"-v"}) || slices.Equal(src.Args, []string{"--v"}) {
		src.Args = []string{"--version"}
	}
	outcome, err := set.Parse(src)
	switch {
	case err != nil:
		return err
	case outcome.Help:
		return set.WriteHelp(stdout)
	case outcome.Version:
		_, err := fmt.Fprint(stdout, versionText(prog.Name))
		return err
	}
	if err := config.Join(prog.Finish(outcome), security.Check()); err != nil {
		return err
	}
	if !prog.Embedded {
		signal.Ignore(syscall.SIGPIPE) // otherwise the next log line kills a server whose log reader has exited
	}
	logs.formatGiven = outcome.Has("log-format")
	memoryLimit := cmp.Or(src.MemoryLimit, debug.SetMemoryLimit(-1))
	p := &Process{program: prog, flags: set, tracing: tracing, Memory: fair.NewBudget(memoryLimit)}
	if err := p.open(logs, stdout, stderr); err != nil {
		return p.close(ctx, err)
	}
	for _, warning := range outcome.Warnings {
		p.Logger.Warn(warning)
	}
	if security.PeerServerName == "" && security.Peer.TrustedCAFile == "" {
		// As in etcd: a forged SRV record must not lead to any host that has a publicly trusted certificate.
		security.PeerServerName = flagValue(set, "discovery-srv")
	}
	p.Network.SetReusePort(reusePort)
	if err := p.Network.ConfigureTLS(*security, flagValue(set, "data-dir")); err != nil {
		return p.close(ctx, err)
	}
	if prog.Audited {
		if p.Audit, err = auditing.Open(stdout, p.Logger, p.Metrics); err != nil {
			return p.close(ctx, err)
		}
		p.Defer(p.Audit.Close)
	}
	return p.close(ctx, prog.Run(ctx, p))
}

// flagValue returns the value of a flag, or "" if the program does not declare it.
func flagValue(set *config.Set, name string) string {
	if flag := set.Flags().Lookup(name); flag != nil {
		return flag.Value.String()
	}
	return ""
}
