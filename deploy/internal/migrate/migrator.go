package migrate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/deploy/internal/connect"
	"github.com/holdfastdb/holdfast/deploy/internal/follow"
	"github.com/holdfastdb/holdfast/deploy/internal/progress"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
	"github.com/holdfastdb/holdfast/services/logging"
)

// migrator holds what the commands share.
type migrator struct {
	*options
	// source and target are nil if the command does not need them and their flag is empty.
	source         *follow.Source
	target         *target
	log            *slog.Logger
	progress       *progress.Reporter
	stdout, stderr io.Writer
	clients        []*connect.Client
}

func newMigrator(o *options, stdout, stderr io.Writer) (_ *migrator, err error) {
	m := &migrator{options: o, log: logging.New(stderr, slog.LevelInfo, ""), stdout: stdout, stderr: stderr}
	m.progress = progress.New(stderr, m.log)
	dial := func(flags connect.Flags) (client *connect.Client) {
		if err == nil {
			if client, err = flags.Connect(m.log); err == nil {
				m.clients = append(m.clients, client)
			}
		}
		return client
	}
	if len(o.from.Endpoints) > 0 {
		m.source = &follow.Source{Client: dial(*o.from), Logger: m.log, TempDir: o.tempDir}
	}
	if len(o.to.Endpoints) > 0 {
		m.target = &target{log: m.log, logins: []*connect.Client{dial(*o.to)}}
		if imported := *o.to; o.from.User != "" {
			imported.User, imported.Password, imported.PasswordFile = o.from.User, o.from.Password, o.from.PasswordFile
			m.target.logins = append(m.target.logins, dial(imported))
		}
	}
	if err != nil {
		m.close()
		return nil, err
	}
	if m.source != nil && m.target != nil && o.from.User != "" {
		m.target.logins[1].SharePassword(m.source.Client)
	}
	return m, nil
}

func (m *migrator) close() {
	for _, client := range m.clients {
		_ = client.Close() // the command's result is already known
	}
}

// errSilent is returned by within, wrapped, after the timeout.
var errSilent = errors.New("did not respond")

// within runs a call to one side with the command's timeout, and names the side in its error.
func within[T any](ctx context.Context, m *migrator, side string, call func(context.Context) (T, error)) (T, error) {
	return withinLimit(ctx, m, m.timeout, side, call)
}

func withinLimit[T any](ctx context.Context, m *migrator, timeout time.Duration, side string,
	call func(context.Context) (T, error),
) (T, error) {
	bounded, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	result, err := call(bounded)
	if m.standby {
		side = map[string]string{"source": "primary", "target": "standby"}[side]
	}
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		err = fmt.Errorf("the %s %w within %v", side, errSilent, timeout)
	case err != nil && !errors.Is(err, follow.ErrDiverged):
		err = fmt.Errorf("the %s: %w", side, plain(err))
	}
	return result, err
}

// onSource is within for calls to the source that have no result.
func (m *migrator) onSource(ctx context.Context, call func(context.Context) error) error {
	_, err := within(ctx, m, "source", func(ctx context.Context) (struct{}, error) { return struct{}{}, call(ctx) })
	return err
}

// plain removes gRPC's prefix from the text of an error.
func plain(err error) error {
	if s, ok := err.(interface{ GRPCStatus() *status.Status }); ok {
		return errors.New(s.GRPCStatus().Message())
	}
	return err
}

// contact reads the state of both sides, and checks that the target's import is from this source.
func (m *migrator) contact(ctx context.Context) (*pb.ResponseHeader, *migrationv1.ImportResponse, error) {
	source, err := within(ctx, m, "source", m.source.Head)
	if err != nil {
		return nil, nil, err
	}
	target, err := within(ctx, m, "target", m.target.status)
	if err != nil {
		return nil, nil, err
	}
	return source, target, checkSource(source, target.GetState())
}

func checkSource(source *pb.ResponseHeader, state *migrationv1.State) error {
	if state != nil && state.GetSourceClusterId() != source.GetClusterId() {
		return fmt.Errorf("the target has imported from cluster %x, but --from is cluster %x", state.GetSourceClusterId(), source.GetClusterId())
	}
	return nil
}
