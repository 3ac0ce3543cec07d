// Command enable-auth creates the user root, gives it the role root and enables authentication. The
// user's password is the variable ROOT_PASSWORD, or none. It does nothing if authentication is already
// enabled. docker-compose.secure.yml and the Helm chart run it, because the images have no shell in
// which to script etcdctl.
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
	"google.golang.org/grpc/credentials/insecure"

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
	endpoint := pflag.String("endpoint", "127.0.0.1:2379", "host:port of a client port.")
	pflag.StringVar(&files.CAFile, "cacert", "", "PEM file of the CAs that verify the server.")
	pflag.StringVar(&files.CertFile, "cert", "", "PEM file of a client certificate with the common name root.")
	pflag.StringVar(&files.KeyFile, "key", "", "PEM file of the private key of --cert.")
	plaintext := pflag.Bool("plaintext", false, "Connect without TLS. Needs the variable ROOT_PASSWORD.")
	pflag.Parse()
	password := os.Getenv("ROOT_PASSWORD")
	if password == "" && (files.CertFile == "" || *plaintext) {
		return failure.New(failure.Config, "--cert is missing or unused, and ROOT_PASSWORD is empty: root could not log in")
	}
	transport, err := transportCredentials(files, *plaintext)
	if err != nil {
		return err
	}
	// The passthrough resolver looks the name up for each attempt, so the server may start later.
	conn, err := grpc.NewClient("passthrough:///"+*endpoint, grpc.WithTransportCredentials(transport),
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
	if err := enable(ctx, pb.NewAuthClient(conn), password); err != nil {
		return fmt.Errorf("%s: %w", *endpoint, err)
	}
	fmt.Println("authentication is enabled")
	return nil
}

func transportCredentials(files certs.Config, plaintext bool) (credentials.TransportCredentials, error) {
	if plaintext {
		return insecure.NewCredentials(), nil
	}
	store, err := certs.Load(files, slog.Default())
	if err != nil {
		return nil, err
	}
	return credentials.NewTLS(store.ClientConfig()), nil
}

// enable creates the root user and role and enables authentication. It can be repeated after a
// failure at any step.
func enable(ctx context.Context, auth pb.AuthClient, password string) error {
	status, err := auth.AuthStatus(ctx, &pb.AuthStatusRequest{})
	if status.GetEnabled() || errors.Is(err, rpctypes.ErrGRPCUserEmpty) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("cannot get the authentication status: %w", err)
	}
	if password != "" { // an existing root may have another password, or be unable to have one
		if _, err := auth.UserDelete(ctx, &pb.AuthUserDeleteRequest{Name: root}); err != nil && !errors.Is(err, rpctypes.ErrGRPCUserNotFound) {
			return fmt.Errorf("cannot replace the user root: %w", err)
		}
	}
	_, err = auth.UserAdd(ctx, &pb.AuthUserAddRequest{Name: root, Password: password, Options: &authpb.UserAddOptions{NoPassword: password == ""}})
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
