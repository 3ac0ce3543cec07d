// Command enable-auth creates the user root without a password, gives it the role root and enables
// authentication. It does nothing if authentication is already enabled. docker-compose.secure.yml
// runs it, because the images have no shell in which to script etcdctl.
package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/spf13/pflag"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"

	"github.com/holdfastdb/holdfast/services/certs"
	"github.com/holdfastdb/holdfast/services/failure"
	"github.com/holdfastdb/holdfast/services/lifecycle"
)

const (
	root          = "root" // the user and the role
	timeout       = time.Minute
	retryInterval = 250 * time.Millisecond
)

func main() { os.Exit(lifecycle.Main("enable-auth", os.Stderr, run)) }

func run(ctx context.Context) error {
	var files certs.Config
	endpoint := pflag.String("endpoint", "127.0.0.1:2379", "host:port of a client port that uses TLS.")
	pflag.StringVar(&files.CAFile, "cacert", "", "PEM file of the CAs that verify the server.")
	pflag.StringVar(&files.CertFile, "cert", "", "PEM file of a client certificate with the common name root.")
	pflag.StringVar(&files.KeyFile, "key", "", "PEM file of the private key of --cert.")
	pflag.Parse()
	if files.CertFile == "" {
		return failure.New(failure.Config, "--cert is missing: root has no password and can log in only with a certificate")
	}
	store, err := certs.Load(files, slog.Default())
	if err != nil {
		return err
	}
	// The passthrough resolver looks the name up for each attempt, so the server may start later.
	conn, err := grpc.NewClient("passthrough:///"+*endpoint, grpc.WithTransportCredentials(credentials.NewTLS(store.ClientConfig())),
		grpc.WithDefaultCallOptions(grpc.WaitForReady(true)),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: backoff.Config{BaseDelay: retryInterval, Multiplier: 1, MaxDelay: retryInterval}, MinConnectTimeout: 5 * time.Second,
		}))
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := enable(ctx, pb.NewAuthClient(conn)); err != nil {
		return fmt.Errorf("%s: %w", *endpoint, err)
	}
	fmt.Println("authentication is enabled")
	return nil
}

// enable creates the root user and role and enables authentication. It can be repeated after a
// failure at any step.
func enable(ctx context.Context, auth pb.AuthClient) error {
	status, err := auth.AuthStatus(ctx, &pb.AuthStatusRequest{})
	if err != nil {
		return fmt.Errorf("cannot get the authentication status: %w", err)
	}
	if status.GetEnabled() {
		return nil
	}
	_, err = auth.UserAdd(ctx, &pb.AuthUserAddRequest{Name: root, Options: &authpb.UserAddOptions{NoPassword: true}})
	if err != nil && !errors.Is(err, rpctypes.ErrGRPCUserAlreadyExist) {
		return fmt.Errorf("cannot add the user root: %w", err)
	}
	if _, err := auth.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: root}); err != nil && !errors.Is(err, rpctypes.ErrGRPCRoleAlreadyExist) {
		return fmt.Errorf("cannot add the role root: %w", err)
	}
	if _, err := auth.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: root, Role: root}); err != nil {
		return fmt.Errorf("cannot grant the role root: %w", err)
	}
	if _, err := auth.AuthEnable(ctx, &pb.AuthEnableRequest{}); err != nil {
		return fmt.Errorf("cannot enable authentication: %w", err)
	}
	return nil
}
