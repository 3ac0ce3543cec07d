package ctl

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/bgentry/speakeasy"
	"github.com/spf13/pflag"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/client/pkg/v3/srv"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/pkg/v3/cobrautl"
	"go.uber.org/zap"
	"google.golang.org/grpc/connectivity"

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

// defrag is etcdctl's defrag command, with the same flags and output, but without a limit on the defragmentation.
//
// etcdctl has one timeout for connecting and for the call, so it either gives up on a large database or waits a long time
// for a member that is down. Here the timeout covers only the connection, and keepalive pings detect a member that
// goes silent later.
type defrag struct {
	client  clientv3.Config
	cluster bool
	// askPassword is set if the user has a name but no password.
	askPassword bool
	// timeout limits the wait for a connection, and for the member list.
	timeout time.Duration
}

// parseDefrag returns nil if etcdctl should run instead: for another command, for a --command-timeout, and for help
// and invalid settings, which etcdctl explains.
func parseDefrag(src config.Source) *defrag {
	d, spec := &defrag{timeout: commandTimeout}, &clientv3.ConfigSpec{}
	f := pflag.NewFlagSet("defrag", pflag.ContinueOnError)
	f.SetOutput(io.Discard)
	declareConnection(f, spec)
	f.BoolVar(&d.cluster, "cluster", false, "")
	user, password := f.String("user", "", ""), f.String("password", "", "")
	domain, service := f.StringP("discovery-srv", "d", "", ""), f.String("discovery-srv-name", "", "")
	insecureDiscovery := f.Bool("insecure-discovery", true, "")
	names := []string{"def", "defr", "defra", "defrag"} // etcdctl accepts any abbreviation that no other command has
	if f.Parse(src.Args) != nil || f.NArg() != 1 || !slices.Contains(names, f.Arg(0)) || !applyVariables(f, src.Env) {
		return nil
	}
	if spec.Auth.Token == "" {
		spec.Auth.Username, spec.Auth.Password = *user, *password
	}
	if spec.Auth.Username != "" && spec.Auth.Password == "" {
		var found bool
		spec.Auth.Username, spec.Auth.Password, found = strings.Cut(*user, ":")
		d.askPassword = !found
	}
	if *domain != "" && discover(spec, *domain, *service, *insecureDiscovery) != nil {
		return nil
	}
	client, err := clientv3.NewClientConfig(spec, zap.NewNop())
	if err != nil || len(spec.Endpoints) == 0 {
		return nil
	}
	d.client, d.client.Logger = *client, zap.NewNop()
	return d
}

// declareConnection declares the flags of etcdctl that set a field of spec, and those without an effect on defrag.
func declareConnection(f *pflag.FlagSet, spec *clientv3.ConfigSpec) {
	spec.Secure, spec.Auth = &clientv3.SecureConfig{}, &clientv3.AuthConfig{}
	f.StringSliceVar(&spec.Endpoints, "endpoints", []string{"127.0.0.1:2379"}, "")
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

// applyVariables sets flags from etcdctl's environment variables. It returns false if they set a timeout, are invalid,
// or conflict with a flag.
func applyVariables(f *pflag.FlagSet, env []string) bool {
	for _, variable := range env {
		name, value, _ := strings.Cut(variable, "=")
		name, found := strings.CutPrefix(name, "ETCDCTL_")
		name = strings.ToLower(strings.ReplaceAll(name, "_", "-"))
		switch flag := f.Lookup(name); {
		case !found, value == "", name == "cluster": // etcdctl has variables only for its global flags
		case name == "command-timeout", flag != nil && (flag.Changed || flag.Value.Set(value) != nil):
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
		records.Endpoints = slices.DeleteFunc(records.Endpoints, func(url string) bool { return strings.HasPrefix(url, "http://") })
	}
	if len(records.Endpoints) > 0 {
		spec.Endpoints = records.Endpoints
	}
	return nil
}

// run defragments the endpoints one at a time. It returns an error if any of them failed.
func (d *defrag) run(ctx context.Context, stdout, stderr io.Writer) (err error) {
	if d.askPassword {
		if d.client.Password, err = speakeasy.Ask("Password: "); err != nil {
			return failure.Wrap(failure.Unavailable, "cannot read the password", err)
		}
	}
	endpoints, failed := d.client.Endpoints, 0
	if d.cluster {
		if endpoints, err = d.members(ctx); err != nil {
			return failure.Wrap(failure.Unavailable, "failed to fetch endpoints from etcd cluster member list", err)
		}
	}
	for _, endpoint := range endpoints {
		client, err := d.connect(endpoint)
		if err != nil { // a failed login has an exit code of its own
			cobrautl.ExitWithError(cobrautl.ExitBadConnection, err)
		}
		began := time.Now()
		if err = d.defragment(ctx, client); err == nil {
			_, _ = fmt.Fprintf(stdout, "Finished defragmenting etcd member[%s]. took %s\n", endpoint, time.Since(began))
		} else {
			_, _ = fmt.Fprintf(stderr, "Failed to defragment etcd member[%s]. took %s. (%v)\n", endpoint, time.Since(began), err)
			failed++
		}
		_ = client.Close() // no call is in progress
	}
	if failed > 0 {
		return failure.New(failure.Unavailable, fmt.Sprintf("the defragmentation failed at %d of %d endpoints", failed, len(endpoints)))
	}
	return nil
}

func (d *defrag) connect(endpoints ...string) (*clientv3.Client, error) {
	settings := d.client
	settings.Endpoints = nil
	for _, endpoint := range endpoints {
		settings.Endpoints = append(settings.Endpoints, strings.TrimSpace(endpoint))
	}
	return clientv3.New(settings)
}

// members returns the client URLs of all members.
func (d *defrag) members(ctx context.Context) (urls []string, _ error) {
	client, err := d.connect(d.client.Endpoints...)
	if err != nil {
		return nil, err
	}
	defer func() { _ = client.Close() }() // no call is in progress
	ctx, cancel := context.WithTimeout(ctx, d.timeout)
	defer cancel()
	list, err := client.MemberList(ctx)
	if err != nil {
		return nil, err
	}
	for _, m := range list.Members {
		urls = append(urls, m.GetClientURLs()...)
	}
	return urls, nil
}

func (d *defrag) defragment(ctx context.Context, client *clientv3.Client) error {
	conn := client.ActiveConnection()
	connecting, cancel := context.WithTimeout(ctx, d.timeout)
	defer cancel()
	conn.Connect()
	for state := conn.GetState(); state != connectivity.Ready && conn.WaitForStateChange(connecting, state); {
		state = conn.GetState()
	}
	if conn.GetState() == connectivity.Connecting {
		return fmt.Errorf("no response for %v", d.timeout)
	}
	// Unlike the client's own method, this call neither waits for a connection nor is repeated. After a failed
	// attempt to connect, it returns the cause.
	_, err := pb.NewMaintenanceClient(conn).Defragment(ctx, &pb.DefragmentRequest{})
	return rpctypes.Error(err)
}
