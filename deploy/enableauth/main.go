// Command enable-auth creates the user root, gives it the role root and enables authentication. The
// user's password is the variable ROOT_PASSWORD, or none. It does nothing if authentication is already
// enabled. An existing root keeps its roles, and its password if the variable is empty.
// docker-compose.secure.yml and the Helm chart run it, because the images have no shell in which to
// script etcdctl.
package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/pflag"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/network/certs"
	"github.com/holdfastdb/holdfast/services/process/command"
)

const (
	root          = "root" // the user and the role
	timeout       = time.Minute
	retryInterval = 250 * time.Millisecond
	// passwordBytesMax is the limit of bcrypt.
	passwordBytesMax = 72
)

func main() { os.Exit(command.Main("enable-auth", os.Stderr, run)) }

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

// enable creates the root user and role and enables authentication. It changes nothing if root
// cannot get the password, and it can be repeated after a failure at any step.
func enable(ctx context.Context, auth pb.AuthClient, password string) error {
	if err := checkPassword(password); err != nil {
		return err
	}
	status, err := auth.AuthStatus(ctx, &pb.AuthStatusRequest{})
	if status.GetEnabled() || errors.Is(err, rpctypes.ErrGRPCUserEmpty) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("cannot get the authentication status: %w", err)
	}
	_, err = auth.UserAdd(ctx, &pb.AuthUserAddRequest{Name: root, Password: password, Options: &authpb.UserAddOptions{NoPassword: password == ""}})
	switch exists := errors.Is(err, rpctypes.ErrGRPCUserAlreadyExist); {
	case err != nil && !exists:
		return fmt.Errorf("cannot add the user root: %w", err)
	case exists && password != "":
		if err := changePassword(ctx, auth, password); err != nil {
			return err
		}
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

func checkPassword(password string) error {
	switch {
	case len(password) > passwordBytesMax:
		return failure.New(failure.Config, fmt.Sprintf("ROOT_PASSWORD has %d bytes: use at most %d", len(password), passwordBytesMax))
	case !utf8.ValidString(password):
		return failure.New(failure.Config, "ROOT_PASSWORD is not valid UTF-8: encode random bytes as text, for example in base64")
	}
	return nil
}

// changePassword sets the password of an existing root. It fails if root was added without one.
func changePassword(ctx context.Context, auth pb.AuthClient, password string) error {
	// The API does not show whether a user can have a password, and silently ignores a new one for a
	// user that cannot. Only for such a user does it also ignore a malformed hash.
	_, err := auth.UserChangePassword(ctx, &pb.AuthUserChangePasswordRequest{Name: root, HashedPassword: "not base64"})
	if err == nil {
		return failure.New(failure.Config, "root was added with --no-password and cannot get ROOT_PASSWORD: "+
			`run "holdfast ctl user delete root" and try again, or enable authentication with root's certificate and no password`)
	}
	if strings.Contains(err.Error(), "no password user") { // etcd's text for a malformed hash; rpctypes lacks it
		_, err = auth.UserChangePassword(ctx, &pb.AuthUserChangePasswordRequest{Name: root, Password: password})
	}
	if err != nil {
		return fmt.Errorf("cannot change the password of root: %w", err)
	}
	return nil
}
