package proxyprotocol

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pires/go-proxyproto"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/testutil"
)

const (
	balancer = "10.0.0.1:5000"
	client   = "192.0.2.7:4000"
	version1 = "PROXY TCP4 192.0.2.7 10.0.0.2 4000 2379\r\n"
)

func tcp(address string) net.Addr { return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(address)) }

type fromBalancer struct{ net.Conn }

func (fromBalancer) RemoteAddr() net.Addr { return tcp(balancer) }

// port accepts connections on which the balancer sends the same text, and then closes them unless it stalls.
type port struct {
	net.Listener
	text          string
	stalls, bound bool
	bindErr       error
}

func (p *port) bind() (net.Listener, error) {
	p.bound = p.bindErr == nil
	return p, p.bindErr
}

func (p *port) Close() error {
	p.bound = false
	return nil
}

func (p *port) Accept() (net.Conn, error) {
	server, sender := net.Pipe()
	go func() {
		_, _ = io.Copy(sender, strings.NewReader(p.text))
		if !p.stalls {
			time.Sleep(time.Millisecond) // a closed pipe takes no deadline
			_ = sender.Close()
		}
	}()
	return fromBalancer{server}, nil
}

func TestHeaders(t *testing.T) {
	version2 := func(command proxyproto.ProtocolVersionAndCommand, source string) string {
		header := proxyproto.HeaderProxyFromAddrs(2, tcp(source), tcp(source))
		header.Command = command
		require.NoError(t, header.SetTLVs([]proxyproto.TLV{{Type: proxyproto.PP2_TYPE_NOOP, Value: make([]byte, 600)}}))
		text, err := header.Format()
		require.NoError(t, err)
		return string(text)
	}
	const ipv6 = "[2001:db8::1]:4000"
	data := strings.Repeat("PROXY TCP4 198.51.100.1 10.0.0.2 1 1\r\n", 20) // a client's own header is only data
	for name, c := range map[string]struct {
		port             port
		unlisted         bool
		address, warning string
	}{
		"version 1":      {port: port{text: version1 + data}, address: client},
		"version 2":      {port: port{text: version2(proxyproto.PROXY, client) + data}, address: client},
		"IPv6":           {port: port{text: version2(proxyproto.PROXY, ipv6) + data}, address: ipv6},
		"IPv4 to IPv6":   {port: port{text: "PROXY TCP4 192.0.2.7 2001:db8::2 4000 2379\r\n" + data}, address: client},
		"IPv6 to IPv4":   {port: port{text: "PROXY TCP6 2001:db8::1 10.0.0.2 4000 2379\r\n" + data}, address: ipv6},
		"IPv4 as TCP6":   {port: port{text: "PROXY TCP6 192.0.2.7 2001:db8::2 4000 2379\r\n" + data}, address: client},
		"endless":        {port: port{text: "PROXY TCP4 " + strings.Repeat("1", 300)}, warning: "no valid header"},
		"local":          {port: port{text: version2(proxyproto.LOCAL, client) + data}, address: balancer},
		"unknown client": {port: port{text: "PROXY UNKNOWN\r\n" + data}, address: balancer},
		"TCP check":      {},
		"unlisted":       {port: port{text: version1 + data}, unlisted: true, warning: "--proxy-protocol-from"},
		"missing":        {port: port{text: "PRI * HTTP/2.0\r\n"}, warning: "no valid header"},
		"malformed":      {port: port{text: "PROXY TCP4 a b c d\r\n"}, warning: "no valid header"},
		"silent":         {port: port{stalls: true}, warning: "timeout"},
		"slow":           {port: port{text: version2(proxyproto.PROXY, client)[:20], stalls: true}, warning: "timeout"},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Simulate(t, func(t *testing.T) {
				senders, err := ParseSenders(map[bool]string{false: "::1, 10.0.0.0/24", true: "10.0.0.2"}[c.unlisted])
				require.NoError(t, err)
				var log strings.Builder
				ready := make(chan struct{})
				close(ready)
				config := Config{Logger: slog.New(slog.NewTextHandler(&log, nil)), Senders: senders, Ready: ready}
				l, err := config.Listen(c.port.bind)
				require.NoError(t, err)
				for range 3 {
					began := time.Now()
					conn, err := l.Accept()
					require.NoError(t, err)
					require.Equal(t, balancer, conn.RemoteAddr().String())
					require.True(t, Accepted(conn.LocalAddr()))
					require.Zero(t, time.Since(began), "only Read may wait")
					got, err := io.ReadAll(conn)
					require.LessOrEqual(t, time.Since(began), headerTimeout)
					if c.address == "" {
						require.ErrorIs(t, err, net.ErrClosed)
						require.Empty(t, got)
					} else {
						require.Equal(t, data, string(got))
						require.Equal(t, c.address, conn.RemoteAddr().String())
					}
				}
				require.Contains(t, log.String(), c.warning)
				require.Equal(t, min(len(c.warning), 1), strings.Count(log.String(), "\n"), "log lines")
				time.Sleep(time.Second) // the senders end
			})
		})
	}
}

func TestPortIsBoundOnceReady(t *testing.T) {
	for _, outcome := range []string{"ready", "closed", "taken"} {
		testutil.Simulate(t, func(t *testing.T) {
			p := &port{stalls: true}
			ready := make(chan struct{})
			l, err := Config{Ready: ready}.Listen(p.bind)
			require.NoError(t, err)
			accepted := make(chan error)
			go func() {
				_, err := l.Accept()
				accepted <- err
			}()
			synctest.Wait()
			require.False(t, p.bound)
			switch outcome {
			case "ready":
				close(ready)
				require.NoError(t, <-accepted)
				require.True(t, p.bound)
				require.NoError(t, l.Close())
			case "closed":
				require.NoError(t, l.Close())
				require.ErrorIs(t, <-accepted, net.ErrClosed)
			case "taken":
				p.bindErr = errors.New("in use")
				close(ready)
				require.ErrorIs(t, <-accepted, p.bindErr)
			}
			require.False(t, p.bound)
		})
	}
}

// resolver resolves every name to its address, and fails if that is empty.
type resolver struct {
	host.Resolver
	address string
}

func (r *resolver) LookupNetIP(context.Context, string, string) ([]netip.Addr, error) {
	address, err := netip.ParseAddr(r.address)
	return []netip.Addr{address}, err
}

func TestNamedSenderFollowsDNS(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		senders, err := ParseSenders("haproxy")
		require.NoError(t, err)
		dns := &resolver{}
		senders.host = &host.Host{Resolver: dns}
		for _, step := range []struct{ answer, listed, unlisted string }{
			{"10.0.0.1", "::ffff:10.0.0.1", "10.0.0.2"},
			{"10.0.0.2", "10.0.0.2", "10.0.0.1"},
			{"", "10.0.0.2", "10.0.0.1"},
		} {
			dns.address = step.answer
			require.NoError(t, senders.check(t.Context(), netip.MustParseAddr(step.listed)))
			require.Error(t, senders.check(t.Context(), netip.MustParseAddr(step.unlisted)))
		}
	})
}

func TestBadSenders(t *testing.T) {
	for _, list := range []string{"", " , ", "10.0.0", "10.0.0.256", "10.0.0.0/33", "haproxy:2379", "http://a", "*"} {
		_, err := ParseSenders(list)
		require.Error(t, err, list)
	}
}
