// Package top implements `holdfast top`, which shows the clients and key prefixes that cause the most load
// and use the most storage.
package top

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"time"

	"github.com/spf13/pflag"
	"golang.org/x/term"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/failure"
	"github.com/holdfastdb/holdfast/services/process"
)

const usage = `Usage: holdfast top [flags]

Shows the busiest clients and key prefixes of the last 30 to 60 seconds and the
slowest requests of the last 5 minutes, merged over all proxies, and the
prefixes that use the most storage. On a terminal it refreshes until q or
Ctrl-C. With auth it needs the root role.

`

const (
	refreshInterval = 2 * time.Second
	// storageInterval is longer, because each refresh of the storage scans a member's index.
	storageInterval = 30 * time.Second
)

type options struct {
	connection           *connect.Flags
	format, sort, prefix string
	depth, rows          uint32
	once                 bool
	timeout              time.Duration
}

func (o *options) declare(f *pflag.FlagSet) {
	o.connection = connect.Declare(f, "", "127.0.0.1:2379")
	f.StringVarP(&o.format, "write-out", "w", "table", "Output format: table or json.")
	f.StringVar(&o.sort, "sort", "time", "Order of clients and prefixes: calls, bytes or time.")
	f.Uint32Var(&o.rows, "rows", 5, "Rows per table, at most 50. A small terminal shows fewer.")
	f.StringVar(&o.prefix, "storage-prefix", "", "Measure only the storage of keys with this prefix.")
	f.Uint32Var(&o.depth, "storage-depth", 2, "Number of key segments (ending in / or :) after --storage-prefix by which storage is grouped, from 1 to 16.")
	f.BoolVar(&o.once, "once", false, "Print once and exit, also on a terminal.")
	f.DurationVar(&o.timeout, "command-timeout", 30*time.Second, "Time to wait for a response.")
}

func (o *options) check(args []string) error {
	switch {
	case len(args) > 0:
		return errors.New("top takes no arguments; name endpoints with --endpoints")
	case o.format != "table" && o.format != "json":
		return fmt.Errorf("--write-out is %q: must be table or json", o.format)
	case !slices.Contains([]string{"calls", "bytes", "time"}, o.sort):
		return fmt.Errorf("--sort is %q: must be calls, bytes or time", o.sort)
	case o.rows < 1 || o.rows > 50:
		return fmt.Errorf("--rows is %d: must be from 1 to 50", o.rows)
	case o.depth < 1 || o.depth > 16:
		return fmt.Errorf("--storage-depth is %d: must be from 1 to 16", o.depth)
	case o.timeout <= 0:
		return fmt.Errorf("--command-timeout is %v: must be positive", o.timeout)
	}
	return nil
}

// Command returns the top subcommand.
func Command() process.Command {
	return process.Command{
		Use: "top", Summary: "Show the clients and key prefixes that cause the most load and use the most storage.",
		Flags: new(options).declare, Run: run,
	}
}

func run(ctx context.Context, src config.Source, stdout, _ io.Writer) error {
	flags, o := pflag.NewFlagSet("top", pflag.ContinueOnError), &options{}
	flags.SetOutput(io.Discard)
	o.declare(flags)
	err := connect.Parse(ctx, flags, src)
	if errors.Is(err, pflag.ErrHelp) {
		_, err := io.WriteString(stdout, usage+flags.FlagUsages())
		return err
	}
	if err == nil {
		err = o.check(flags.Args())
	}
	if err != nil {
		return failure.New(failure.Config, err.Error()+" (see --help)")
	}
	client, err := o.connection.Connect(ctx, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	defer func() { _ = client.Close() }() // all responses have been read
	s := &source{options: o, client: client}
	if file, ok := stdout.(*os.File); ok && term.IsTerminal(int(file.Fd())) && !o.once && o.format == "table" {
		return s.refresh(ctx, file)
	}
	r, err := s.report(ctx)
	switch {
	case err != nil:
		return err
	case o.format == "json":
		return r.writeJSON(stdout)
	}
	_, err = io.WriteString(stdout, r.tables(int(o.rows), true))
	return err
}

// source fetches the statistics.
type source struct {
	*options
	client   *connect.Client
	storage  *statusv1.StorageResponse
	measured time.Time
}

func (s *source) report(ctx context.Context) (*report, error) {
	var load *statusv1.LoadResponse
	var err error
	// Each failure moves the client to the next endpoint.
	for range s.client.Endpoints() {
		if load, err = s.fetch(ctx); !connect.Transient(err) {
			break
		}
	}
	switch {
	case status.Code(err) == codes.Unimplemented:
		return nil, failure.New(failure.Config, "the endpoint has no load statistics: it is etcd, a node's admin port or an older release of Holdfast")
	case err != nil:
		return nil, failure.New(failure.Config, "cannot read the statistics: "+status.Convert(err).Message())
	}
	return newReport(load, s.storage, s.sort, int(s.rows)), nil
}

func (s *source) fetch(ctx context.Context) (*statusv1.LoadResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	client := statusv1.NewUsageClient(s.client)
	if time.Since(s.measured) >= storageInterval {
		storage, err := client.Storage(ctx, &statusv1.StorageRequest{Prefix: []byte(s.prefix), Depth: s.depth})
		if err != nil {
			return nil, err
		}
		s.storage, s.measured = storage, time.Now()
	}
	return client.Load(ctx, &statusv1.LoadRequest{})
}
