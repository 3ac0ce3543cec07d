package ctl

import (
	"context"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/pflag"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/process/command"
)

// connection holds the settings with which etcdctl would connect.
type connection struct {
	client clientv3.Config
	// askPassword is set if the user has a name but no password.
	askPassword bool
	// timeout is the value of --command-timeout.
	timeout time.Duration
}

// parse reads the connection flags of f, a result of newFlags. It returns false unless the settings are valid and the
// arguments are the given words, which may be abbreviated. Without those words, any command will do.
func (c *connection) parse(f *pflag.FlagSet, src config.Source, words ...string) bool {
	if f.Parse(src.Args) != nil || !applyVariables(f, src.Env) {
		return false
	}
	if words != nil && !slices.EqualFunc(words, f.Args(), strings.HasPrefix) {
		return false
	}
	text, on := valueOf(f.GetString), valueOf(f.GetBool)
	duration, size := valueOf(f.GetDuration), valueOf(f.GetInt)
	spec := &clientv3.ConfigSpec{
		Endpoints: valueOf(f.GetStringSlice)("endpoints"), DialTimeout: duration("dial-timeout"),
		KeepAliveTime: duration("keepalive-time"), KeepAliveTimeout: duration("keepalive-timeout"),
		MaxCallSendMsgSize: size("max-request-bytes"), MaxCallRecvMsgSize: size("max-recv-bytes"),
		Secure: &clientv3.SecureConfig{
			Cert: text("cert"), Key: text("key"), Cacert: text("cacert"),
			InsecureTransport: on("insecure-transport"), InsecureSkipVerify: on("insecure-skip-tls-verify"),
		},
		Auth: &clientv3.AuthConfig{Token: text("auth-jwt-token")},
	}
	if spec.Auth.Token == "" {
		spec.Auth.Username, spec.Auth.Password = text("user"), text("password")
	}
	if spec.Auth.Username != "" && spec.Auth.Password == "" {
		var found bool
		spec.Auth.Username, spec.Auth.Password, found = strings.Cut(text("user"), ":")
		c.askPassword = !found
	}
	if !on("insecure-discovery") { // useDiscovery has looked up the endpoints
		spec.Secure.ServerName = text("discovery-srv")
	}
	client, err := clientv3.NewClientConfig(spec, zap.NewNop())
	if err != nil || len(spec.Endpoints) == 0 {
		return false
	}
	c.client, c.timeout = *client, duration("command-timeout")
	c.client.Logger = zap.NewNop()
	return true
}

// valueOf wraps a getter of pflag, which fails only for a flag that is not declared.
func valueOf[T any](get func(string) (T, error)) func(string) T {
	return func(name string) T {
		value, _ := get(name)
		return value
	}
}

// applyVariables sets flags from etcdctl's environment variables. It returns false if they are invalid
// or conflict with a flag.
func applyVariables(f *pflag.FlagSet, env []string) bool {
	valid := true
	f.VisitAll(func(flag *pflag.Flag) {
		value := command.Getenv(env, command.VariableName("ETCDCTL_", flag.Name))
		if value != "" && flag.Name != "cluster" { // etcdctl has variables only for its global flags
			valid = valid && !flag.Changed && f.Set(flag.Name, value) == nil
		}
	})
	return valid
}

// completeLogin asks for a missing password, and adds it to etcdctl's arguments so that it does not ask again.
func (c *connection) completeLogin(ctx context.Context) (err error) {
	if !c.askPassword {
		return nil
	}
	// run has reset these signals, which would otherwise leave the terminal without echo.
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	if c.client.Password, err = connect.AskPassword(ctx, "Password: "); err != nil {
		return err
	}
	os.Args = append(os.Args, "--password="+c.client.Password)
	return nil
}

func (c *connection) connect(endpoints ...string) (*clientv3.Client, error) {
	settings := c.client
	settings.Endpoints = nil
	for _, endpoint := range endpoints {
		settings.Endpoints = append(settings.Endpoints, strings.TrimSpace(endpoint))
	}
	return clientv3.New(settings)
}

// call connects to the endpoints, and runs use with the command's timeout.
func (c *connection) call(ctx context.Context, endpoints []string, use func(context.Context, *clientv3.Client) error,
) error {
	client, err := c.connect(endpoints...)
	if err != nil {
		return err
	}
	defer func() { _ = client.Close() }() // no call is in progress
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	return use(ctx, client)
}

func (c *connection) members(ctx context.Context) (members []*pb.Member, _ error) {
	err := c.call(ctx, c.client.Endpoints, func(ctx context.Context, client *clientv3.Client) error {
		list, err := client.MemberList(ctx)
		members = (*pb.MemberListResponse)(list).GetMembers()
		return err
	})
	return members, err
}
