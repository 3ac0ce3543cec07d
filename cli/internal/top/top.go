// Package top implements `holdfast top`, which shows the clients and key prefixes that cause the most load
// and use the most storage.
package top

import (
	"cmp"
	"context"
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
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/process/command"
)

const details = `Shows the busiest clients and key prefixes of the last 30 to 60 seconds and the
slowest requests of the last 5 minutes, merged over all proxies, and the
prefixes that use the most storage. On a terminal it refreshes until q or
Ctrl-C. With auth it needs the root role.`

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

func declare(f *pflag.FlagSet) connect.Action {
	o := &options{connection: connect.Declare(f, "", "127.0.0.1:2379")}
	f.StringVarP(&o.format, "write-out", "w", "table", "Output format: table or json.")
	f.StringVar(&o.sort, "sort", "time", "Order of clients and prefixes: calls, bytes or time.")
	f.Uint32Var(&o.rows, "rows", 5, "Rows per table, at most 50. A small terminal shows fewer.")
	f.StringVar(&o.prefix, "storage-prefix", "", "Measure only the storage of keys with this prefix.")
	f.Uint32Var(&o.depth, "storage-depth", 2, "Number of key segments (ending in / or :) after --storage-prefix by which storage is grouped, from 1 to 16.")
	f.BoolVar(&o.once, "once", false, "Print once and exit, also on a terminal.")
	f.DurationVar(&o.timeout, "command-timeout", 30*time.Second, "Time to wait for a response.")
	command.Mark(f, command.Harmless, "once")
	return o.run
}

func (o *options) check() error {
	switch {
	case o.format != "table" && o.format != "json":
		return command.BadInput("--write-out is %q: must be table or json", o.format)
	case !slices.Contains([]string{"calls", "bytes", "time"}, o.sort):
		return command.BadInput("--sort is %q: must be calls, bytes or time", o.sort)
	case o.rows < 1 || o.rows > 50:
		return command.BadInput("--rows is %d: must be from 1 to 50", o.rows)
	case o.depth < 1 || o.depth > 16:
		return command.BadInput("--storage-depth is %d: must be from 1 to 16", o.depth)
	case o.timeout <= 0:
		return command.BadInput("--command-timeout is %v: must be positive", o.timeout)
	}
	return nil
}

// Command returns the top subcommand.
func Command() command.Command {
	return connect.Command(declare, command.Command{
		Name: "top", Details: details, NoArguments: "takes no arguments; name endpoints with --endpoints",
		Summary: "Show the clients and key prefixes that cause the most load and use the most storage.",
	})
}

func (o *options) run(ctx context.Context, c connect.Console) error {
	if err := o.check(); err != nil {
		return err
	}
	client, err := o.connection.Connect(ctx, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	defer func() { _ = client.Close() }() // all responses have been read
	s := &source{options: o, client: client}
	if file, ok := c.Stdout.(*os.File); ok && term.IsTerminal(int(file.Fd())) && !o.once && o.format == "table" {
		return s.refresh(ctx, file)
	}
	r, err := s.report(ctx)
	switch {
	case err != nil:
		return err
	case o.format == "json":
		err = command.WriteJSON(c.Stdout, r)
	default:
		_, err = io.WriteString(c.Stdout, r.tables(int(o.rows), true))
	}
	return cmp.Or(err, r.problem(o.prefix))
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
		return nil, failure.New(failure.Config,
			"the endpoint has no load statistics: it is etcd or a node's admin port")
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
