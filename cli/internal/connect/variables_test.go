package connect_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/process/command"
)

// records is a resolver that knows the SRV records of example.test, by service.
type records struct {
	host.Resolver
	of map[string]*net.SRV
}

func (r records) LookupSRV(_ context.Context, service, _, domain string) (string, []*net.SRV, error) {
	if domain != "example.test" || r.of[service] == nil {
		return "", nil, errors.New("no such host")
	}
	return "", []*net.SRV{r.of[service]}, nil
}

// parse runs a command that has one cluster and --write-out, and returns their values.
func parse(t *testing.T, env, args, prefix string, defaults ...string) (flags *connect.Flags, format string, _ error) {
	t.Helper()
	declare := func(f *pflag.FlagSet) connect.Action {
		cluster, writeOut := connect.Declare(f, prefix, defaults...), f.String("write-out", "table", "")
		return func(context.Context, connect.Console) error {
			flags, format = cluster, *writeOut
			return nil
		}
	}
	program := command.Program{
		Commands: []command.Command{connect.Command(declare, command.Command{Name: "test"})},
		Settings: config.NewSet("holdfast"),
	}
	src := config.Source{Args: strings.Fields("test " + args), Env: strings.Fields(env)}
	err := program.Main(t.Context(), src, io.Discard, io.Discard)
	return flags, format, err
}

func TestVariables(t *testing.T) {
	system := host.Current()
	fake := &host.Host{Resolver: records{system.Resolver, map[string]*net.SRV{
		"etcd-client-ssl": {Target: "tls.", Port: 1}, "etcd-client": {Target: "plain.", Port: 2},
		"etcd-client-b": {Target: "b.", Port: 3},
	}}}
	host.Replace(func() *host.Host { return fake })
	defer host.Replace(func() *host.Host { return system })
	const all = "ETCDCTL_ENDPOINTS=http://a:1,b:1 ETCDCTL_CACERT=ca ETCDCTL_USER=u ETCDCTL_PASSWORD=p"
	for _, c := range []struct{ prefix, env, args, want string }{
		{"", "ETCDCTL_ENDPOINTS= ETCDCTL_API=3 ETCDCTL_WRITE_OUT=fields", "", "[default:1]|||table"},
		{"", all + " ETCDCTL_WRITE_OUT=json", "", "[http://a:1 b:1]|ca|up|json"},
		{"", all, "--endpoints=c:1 --user=v:q", "[c:1]|ca|v:q|"},
		{"", all, "--endpoints= --password-file=f", "[]|ca|u|"},
		{"", "ETCDCTL_INSECURE_SKIP_TLS_VERIFY=maybe", "", `invalid value "maybe" for ETCDCTL_INSECURE_SKIP_TLS_VERIFY`},
		{"", "ETCDCTL_DISCOVERY_SRV=example.invalid", "", "name the cluster with --endpoints"},
		{"", all + " ETCDCTL_DISCOVERY_SRV=example.test", "", "[https://tls:1 http://plain:2]|ca|"},
		{"", "ETCDCTL_DISCOVERY_SRV=example.test", "--endpoints=c:1", "[c:1]|"},
		{"", "", "-d example.test --insecure-discovery=false", "[https://tls:1]|"},
		{"", "", "-d example.test --discovery-srv-name=b", "[http://b:3]|"},
		{"", "", "-d example.test --endpoints=c:1", "exclude each other"},
		{"", "ETCDCTL_DIAL_TIMEOUT=soon", "", `invalid value "soon" for ETCDCTL_DIAL_TIMEOUT`},
		{"from-", all, "", "[default:1]|||"},
		{"from-", all, "--from=a:1", "[a:1]|ca|up|"},
		{"from-", all, "--from=a:1,c:1", "[a:1 c:1]|||"},
	} {
		flags, format, err := parse(t, c.env, c.args, c.prefix, "default:1")
		if err != nil {
			require.ErrorContains(t, err, c.want)
			continue
		}
		got := fmt.Sprintf("%v|%s|%s%s|%s", flags.Endpoints, flags.TLS.CAFile, flags.User, flags.Password, format)
		require.Contains(t, got, c.want, "%+v", c)
	}
}

func TestHTTPAsksForTheCertificateOfTheSRVDomain(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Server-Name", r.TLS.ServerName)
	}))
	defer server.Close()
	system := host.Current()
	fake := &host.Host{Dial: system.Dial, Resolver: records{system.Resolver, map[string]*net.SRV{
		"etcd-client-ssl": {Target: "127.0.0.1.", Port: uint16(server.Listener.Addr().(*net.TCPAddr).Port)},
	}}}
	host.Replace(func() *host.Host { return fake })
	defer host.Replace(func() *host.Host { return system })

	flags, _, err := parse(t, "", "-d=example.test --insecure-discovery=false --insecure-skip-tls-verify", "", "")
	require.NoError(t, err)
	client, err := flags.Connect(t.Context(), slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	defer client.Close()

	response, err := client.Get(t.Context(), flags.Endpoints[0], "/metrics")
	require.NoError(t, err)
	defer response.Body.Close()
	require.Equal(t, "example.test", response.Header.Get("Server-Name"))
}

// "backup restore --output" needs no cluster and refuses --endpoints, so it must not be asked for that flag.
func TestSRVVariableLeavesAnOptionalClusterUnset(t *testing.T) {
	t.Parallel()
	flags, _, err := parse(t, "ETCDCTL_DISCOVERY_SRV=example.invalid ETCDCTL_ENDPOINTS=a:1", "", "")
	require.NoError(t, err)
	require.Empty(t, flags.Endpoints, "etcdctl would use the SRV records, which may name another cluster")
}
