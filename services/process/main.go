// Package process is the skeleton of every Holdfast server program. It sets up logging, tracing, metrics, the
// network and the bus, and leaves the command line to package command. A program supplies its
// flags, its own subcommands and a function that builds and runs its parts. Every program also gets
// etcd's TLS, logging and tracing flags, and the commands help, version, health and completion.
//
// Logs, traces and metrics never block the program: output that its reader does not accept in time
// is dropped and counted.
package process

import (
	"cmp"
	"context"
	"io"
	"os"
	"os/signal"
	"runtime/debug"
	"strings"
	"syscall"

	"github.com/spf13/pflag"
	"google.golang.org/grpc/grpclog"

	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/memory"
	"github.com/holdfastdb/holdfast/services/observe/audit"
	"github.com/holdfastdb/holdfast/services/process/collector"
	"github.com/holdfastdb/holdfast/services/process/command"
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
	code := command.Main(name, stderr, func(ctx context.Context) error {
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
	Commands []command.Command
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

// commonSettings are the settings that every program has besides its Flags.
type commonSettings struct {
	security  config.TLS
	logs      logSettings
	tracing   etcdTracing
	auditing  audit.Config
	reusePort bool
}

// Main runs the subcommand that the arguments name, or else the server; see [command.Program.Main].
func (prog Program) Main(ctx context.Context, src config.Source, stdout, stderr io.Writer) error {
	set, common := config.NewSet(command.InstalledName(prog.Name)), &commonSettings{}
	set.Examples(prog.Examples)
	prog.Declare(set)
	common.security.Declare(set)
	common.logs.declare(set)
	common.tracing.declare(set)
	if prog.Audited {
		declareAudit(set, &common.auditing)
	}
	set.Group("Sockets", func(f *pflag.FlagSet) {
		f.BoolVar(&common.reusePort, "socket-reuse-port", false,
			"Set SO_REUSEPORT on listeners, so that another process can bind the same ports.")
	})
	return command.Program{
		Name: prog.Name, Summary: prog.Summary, Commands: prog.Commands, Health: prog.healthCommand(),
		Settings: set, TLS: &common.security,
		Serve: func(ctx context.Context, outcome config.Outcome) error {
			return prog.serve(ctx, set, common, outcome, src, stdout, stderr)
		},
	}.Main(ctx, src, stdout, stderr)
}

// serve runs the server with the parsed settings.
func (prog Program) serve(ctx context.Context, set *config.Set, common *commonSettings, outcome config.Outcome,
	src config.Source, stdout, stderr io.Writer,
) (err error) {
	security, logs, tracing := &common.security, &common.logs, &common.tracing
	if err := config.Join(prog.Finish(outcome), security.Check(), set.CheckRestrictions()); err != nil {
		return err
	}
	if !prog.Embedded {
		signal.Ignore(syscall.SIGPIPE) // otherwise the next log line kills a server whose log reader has exited
	}
	logs.formatGiven = outcome.Has("log-format")
	memoryLimit := cmp.Or(src.MemoryLimit, debug.SetMemoryLimit(-1))
	p := &Process{program: prog, flags: set, tracing: tracing, Memory: memory.NewBudget(memoryLimit)}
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
	security.PeerURLs = strings.Split(cmp.Or(flagValue(set, "initial-advertise-peer-urls"),
		flagValue(set, "advertise-peer-urls"), flagValue(set, "listen-peer-urls")), ",")
	p.Network.SetReusePort(common.reusePort)
	if err := p.Network.ConfigureTLS(*security, flagValue(set, "data-dir")); err != nil {
		return p.close(ctx, err)
	}
	if prog.Audited {
		if p.Audit, err = common.auditing.Open(stdout, p.Logger, p.Metrics); err != nil {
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
