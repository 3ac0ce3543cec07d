package main

import (
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/deploy/internal/control"
)

// splitFlags holds the flags for running the split system.
type splitFlags struct {
	bin, data, host, otlp string
	shift                 int
	free, quiet           bool
	startup, grace        time.Duration
}

func (f *splitFlags) parse(args []string, stderr io.Writer) error {
	set := flag.NewFlagSet("cluster", flag.ContinueOnError)
	set.SetOutput(stderr)
	set.StringVar(&f.bin, "bin", "bin", "Directory that contains the programs.")
	set.StringVar(&f.data, "data-dir", "cluster.holdfast", "Data directory, with one subdirectory per process.")
	set.StringVar(&f.host, "host", "127.0.0.1", "IP address that all processes listen on.")
	set.IntVar(&f.shift, "port-shift", 0, "Offset to add to every default port.")
	set.BoolVar(&f.free, "free-ports", false, "Use free ports instead of the default ports.")
	set.BoolVar(&f.quiet, "quiet", false, "Write the logs to "+logName+" in the data directory, and print only errors.")
	set.StringVar(&f.otlp, "otlp-endpoint", "", "host:port of an OTLP/gRPC trace receiver. Tracing is off without it.")
	set.DurationVar(&f.startup, "startup-timeout", time.Minute, "Time to wait for all processes to become ready.")
	set.DurationVar(&f.grace, "stop-timeout", 5*time.Second, "Time to wait for each tier of processes to exit before killing it.")
	if err := set.Parse(args); err != nil {
		return err
	}
	if set.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q", set.Arg(0))
	}
	return nil
}

func (f *splitFlags) ports(ctx context.Context) (runner.PortPlan, error) {
	if f.free {
		return runner.FreePorts(ctx, f.host)
	}
	return runner.DefaultPorts().Shifted(f.shift)
}

// consoleOffset is the distance from a proxy's client port to its console's: 2379 and 2400 for proxy1.
const consoleOffset = 21

// consoleURLs returns the URLs of the consoles of proxy1 and proxy2.
func (f *splitFlags) consoleURLs(ctx context.Context) (first, second string, _ error) {
	ports, err := f.ports(ctx) // with --free-ports a second block, because the cluster uses all of the first
	url := func(name string) string {
		port := ports[name].Client
		if !f.free {
			port += consoleOffset
		}
		return "http://" + net.JoinHostPort(f.host, strconv.Itoa(port))
	}
	return url("proxy1"), url("proxy2"), err
}

func socketIn(data string) string { return filepath.Join(data, "runner.sock") }

// runSplit runs the split system until ctx is done.
func runSplit(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	var f splitFlags
	if err := f.parse(args, stderr); err != nil {
		return err
	}
	ports, err := f.ports(ctx)
	if err != nil {
		return err
	}
	console, secondConsole, err := f.consoleURLs(ctx)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(f.data, 0o700); err != nil {
		return fmt.Errorf("create the data directory: %w", err)
	}
	socket, err := control.Listen(ctx, socketIn(f.data))
	if err != nil {
		return err
	}
	layout := runner.Split(runner.Config{
		Bin: f.bin, Data: f.data, Host: f.host, Ports: ports, OTLPEndpoint: f.otlp, Secret: rand.Text(),
		Extra: map[string][]string{
			"proxy1": {"--listen-console-urls", console, "--console-writes", "--console-fallback-urls", secondConsole},
			"proxy2": {"--listen-console-urls", secondConsole, "--console-writes", "--console-fallback-urls", console},
		},
	})
	fmt.Fprintln(stdout, "holdfast: the console will be at", console)
	if f.quiet {
		log, err := os.OpenFile(filepath.Join(f.data, logName), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
		if err != nil {
			return errors.Join(err, socket.Close())
		}
		defer func() { _ = log.Close() }()
		fmt.Fprintln(stdout, "holdfast: the logs are in", log.Name())
		stdout = quietOutput{log: log, screen: stdout}
	}
	return serve(ctx, layout, runner.Options{
		Output: stdout, Grace: f.grace, Hint: "restart it with `make cluster-start P=%s`",
	}, f.startup, socket)
}

// serve starts the layout, handles cluster-start requests, and stops all processes when ctx is
// done.
func serve(ctx context.Context, layout runner.Layout, options runner.Options, startup time.Duration, socket net.Listener) error {
	defer func() { _ = socket.Close() }()
	cluster := runner.New(layout, options)
	starting, cancel := context.WithTimeoutCause(ctx, startup, fmt.Errorf("timed out after %s", startup))
	err := cluster.Start(starting)
	cancel()
	if err != nil && ctx.Err() != nil {
		return nil // interrupted during startup
	}
	if err != nil {
		return err
	}
	var serving sync.WaitGroup
	serving.Go(func() {
		control.Serve(ctx, socket, func(ctx context.Context, _ net.Conn, request string) (string, error) {
			name, ok := strings.CutPrefix(request, "start ")
			if !ok {
				return "", fmt.Errorf("unknown request %q", request)
			}
			ctx, cancel := context.WithTimeout(ctx, startup)
			defer cancel()
			pid, err := cluster.StartAgain(ctx, name)
			return fmt.Sprintf("%s pid %d", name, pid), err
		})
	})
	cluster.Say("holdfast: ready, clients at " + strings.Join(layout.Clients, ","))
	<-ctx.Done()
	serving.Wait()
	return cluster.Stop(context.WithoutCancel(ctx))
}

// runStart asks a running cluster to restart a process.
func runStart(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	set := flag.NewFlagSet("cluster start", flag.ContinueOnError)
	set.SetOutput(stderr)
	data := set.String("data-dir", "cluster.holdfast", "Data directory of the running cluster.")
	if err := set.Parse(args); err != nil {
		return err
	}
	if set.NArg() != 1 {
		return errors.New("expected one process name: n1 n2 n3 hub1 hub2 lease1 lease2 proxy1 proxy2 nats (make cluster-start P=NAME)")
	}
	reply, err := control.Ask(ctx, socketIn(*data), "start "+set.Arg(0))
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(stdout, reply)
	return err
}
