package chart

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
)

// connect returns a client of the release's Service that is logged in as root.
func (r *release) connect(t *testing.T) *clientv3.Client {
	t.Helper()
	const retryInterval = 250 * time.Millisecond
	return r.connectWith(t, grpc.WithContextDialer(r.dial), grpc.WithConnectParams(grpc.ConnectParams{
		Backoff: backoff.Config{BaseDelay: retryInterval, Multiplier: 1, MaxDelay: retryInterval}, MinConnectTimeout: 3 * time.Second,
	}))
}

// connectWith is like connect, but the options replace its dialer and its quick reconnection.
func (r *release) connectWith(t *testing.T, options ...grpc.DialOption) *clientv3.Client {
	t.Helper()
	config := clientv3.Config{
		Endpoints: []string{r.service + "." + r.name + ".svc:2379"},
		Context:   r.ctx, DialTimeout: time.Minute, Logger: zap.NewNop(), DialOptions: options,
	}
	if r.plaintext {
		config.Username, config.Password = "root", rootPassword
	} else {
		config.TLS = r.tlsConfig(t, "root", "client")
	}
	client, err := clientv3.New(config)
	must(t, err)
	return client
}

// dial connects to a port of a Service or one of its pods.
func (c *cluster) dial(ctx context.Context, address string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	addresses := c.dns.lookup(ctx, host)
	if len(addresses) == 0 {
		return nil, fmt.Errorf("%s has no address", host)
	}
	return c.node.DialContext(ctx, "tcp", net.JoinHostPort(addresses[0].String(), port))
}

// tlsConfig returns a client's configuration for the development certificate DIR/NAME.crt.
func (r *release) tlsConfig(t *testing.T, dir, name string) *tls.Config {
	t.Helper()
	base := filepath.Join(r.certsDir(), dir, name)
	pair, err := tls.LoadX509KeyPair(base+".crt", base+".key")
	must(t, err)
	ca, err := os.ReadFile(base + "-ca.crt")
	must(t, err)
	config := &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(ca)
	return config
}

// awaitMembers waits until the members are exactly the release's pods, as voters, and returns their IDs by name.
func (r *release) awaitMembers(t *testing.T) map[string]uint64 {
	t.Helper()
	ids := map[string]uint64{}
	r.await(t, func(ctx context.Context) error {
		list, err := r.load.client.MemberList(ctx)
		if err != nil {
			return err
		}
		var voters, want []string
		for _, m := range list.Members {
			if !m.IsLearner {
				voters, ids[m.Name] = append(voters, m.Name), m.ID
			}
		}
		for i := range r.voters {
			want = append(want, r.memberPod(i))
		}
		if slices.Sort(voters); len(list.Members) != r.voters || !slices.Equal(voters, want) {
			return fmt.Errorf("the members are %v, want the voters %v", list.Members, want)
		}
		return nil
	})
	return ids
}
