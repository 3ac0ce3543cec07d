package ctl

import (
	"context"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/bgentry/speakeasy"
	"github.com/spf13/pflag"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/client/pkg/v3/srv"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/failure"
)

// The defaults of etcdctl's flags.
const (
	commandTimeout   = 5 * time.Second
	dialTimeout      = 2 * time.Second
	keepaliveTime    = 2 * time.Second
	keepaliveTimeout = 6 * time.Second
)

// connection holds the settings with which etcdctl would connect.
type connection struct {
	client clientv3.Config
	// askPassword is set if the user has a name but no password.
	askPassword bool
	// timeout is the value of --command-timeout.
	timeout time.Duration
}

// parse adds etcdctl's connection flags to f, and reads them. It returns false unless the settings are valid and the
// arguments are the words of command, which may be abbreviated. Without those words, any command will do.
func (c *connection) parse(f *pflag.FlagSet, src config.Source, command ...string) bool {
	spec := &clientv3.ConfigSpec{}
	f.SetOutput(io.Discard)
	declareConnection(f, spec)
	user, password := f.String("user", "", ""), f.String("password", "", "")
	domain, service := f.StringP("discovery-srv", "d", "", ""), f.String("discovery-srv-name", "", "")
	insecureDiscovery := f.Bool("insecure-discovery", true, "")
	if f.Parse(src.Args) != nil || !applyVariables(f, src.Env) {
		return false
	}
	if command != nil && !slices.EqualFunc(command, f.Args(), strings.HasPrefix) {
		return false
	}
	if spec.Auth.Token == "" {
		spec.Auth.Username, spec.Auth.Password = *user, *password
	}
	if spec.Auth.Username != "" && spec.Auth.Password == "" {
		var found bool
		spec.Auth.Username, spec.Auth.Password, found = strings.Cut(*user, ":")
		c.askPassword = !found
	}
	if *domain != "" && discover(spec, *domain, *service, *insecureDiscovery) != nil {
		return false
	}
	client, err := clientv3.NewClientConfig(spec, zap.NewNop())
	if err != nil || len(spec.Endpoints) == 0 {
		return false
	}
	c.client, c.timeout = *client, spec.RequestTimeout
	c.client.Logger = zap.NewNop()
	return true
}

// declareConnection declares the flags of etcdctl that set a field of spec, and those without an effect here.
func declareConnection(f *pflag.FlagSet, spec *clientv3.ConfigSpec) {
	spec.Secure, spec.Auth = &clientv3.SecureConfig{}, &clientv3.AuthConfig{}
	f.StringSliceVar(&spec.Endpoints, "endpoints", []string{"127.0.0.1:2379"}, "")
	f.DurationVar(&spec.RequestTimeout, "command-timeout", commandTimeout, "")
	f.DurationVar(&spec.DialTimeout, "dial-timeout", dialTimeout, "")
	f.DurationVar(&spec.KeepAliveTime, "keepalive-time", keepaliveTime, "")
	f.DurationVar(&spec.KeepAliveTimeout, "keepalive-timeout", keepaliveTimeout, "")
	f.IntVar(&spec.MaxCallSendMsgSize, "max-request-bytes", 0, "")
	f.IntVar(&spec.MaxCallRecvMsgSize, "max-recv-bytes", 0, "")
	f.StringVar(&spec.Secure.Cert, "cert", "", "")
	f.StringVar(&spec.Secure.Key, "key", "", "")
	f.StringVar(&spec.Secure.Cacert, "cacert", "", "")
	f.BoolVar(&spec.Secure.InsecureTransport, "insecure-transport", true, "")
	f.BoolVar(&spec.Secure.InsecureSkipVerify, "insecure-skip-tls-verify", false, "")
	f.StringVar(&spec.Auth.Token, "auth-jwt-token", "", "")
	f.StringP("write-out", "w", "", "")
	f.Bool("hex", false, "")
}

// applyVariables sets flags from etcdctl's environment variables. It returns false if they are invalid
// or conflict with a flag.
func applyVariables(f *pflag.FlagSet, env []string) bool {
	for _, variable := range env {
		name, value, _ := strings.Cut(variable, "=")
		name, found := strings.CutPrefix(name, "ETCDCTL_")
		name = strings.ToLower(strings.ReplaceAll(name, "_", "-"))
		switch flag := f.Lookup(name); {
		case !found, value == "", name == "cluster": // etcdctl has variables only for its global flags
		case flag != nil && (flag.Changed || f.Set(name, value) != nil):
			return false
		}
	}
	return true
}

// discover replaces the endpoints with those in the domain's SRV records, if it has any.
func discover(spec *clientv3.ConfigSpec, domain, service string, insecure bool) error {
	records, err := srv.GetClient("etcd-client", domain, service)
	if err != nil {
		return err
	}
	if !insecure {
		spec.Secure.ServerName = domain
		records.Endpoints = slices.DeleteFunc(records.Endpoints, func(url string) bool {
			return strings.HasPrefix(url, "http://")
		})
	}
	if len(records.Endpoints) > 0 {
		spec.Endpoints = records.Endpoints
	}
	return nil
}

// completeLogin asks for a missing password, and adds it to etcdctl's arguments so that it does not ask again.
func (c *connection) completeLogin() (err error) {
	if !c.askPassword {
		return nil
	}
	if c.client.Password, err = speakeasy.Ask("Password: "); err != nil {
		return failure.Wrap(failure.Unavailable, "cannot read the password", err)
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
