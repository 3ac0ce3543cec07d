package app

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/network/proxyprotocol"
)

// proxyProtocolConfig configures the ports for load balancers that send the PROXY protocol. The zero value has none.
type proxyProtocolConfig struct {
	clientURLs, consoleURLs *config.URLs
	from                    string
	senders                 *proxyprotocol.Senders // nil without such a port
}

func (c *proxyProtocolConfig) declare(f *pflag.FlagSet) {
	c.clientURLs = config.NewURLs(config.Listen)
	c.consoleURLs = config.NewURLs(config.Listen)
	f.Var(c.clientURLs, "listen-proxy-protocol-urls",
		"Further client URLs, for load balancers that send the client's address with the PROXY protocol. "+
			"They require TLS if all --listen-client-urls do.")
	f.Var(c.consoleURLs, "listen-console-proxy-protocol-urls",
		"Like --listen-proxy-protocol-urls, for the console. Used only together with --listen-console-urls.")
	f.StringVar(&c.from, "proxy-protocol-from", "",
		"Comma-separated addresses, CIDR networks or host names of the load balancers that may use the PROXY protocol.")
}

func (c *proxyProtocolConfig) finish() (err error) {
	if c.clientURLs == nil {
		return nil
	}
	urls := slices.Concat(c.clientURLs.List(), c.consoleURLs.List())
	if len(urls) == 0 && c.from == "" {
		return nil
	}
	for _, u := range urls {
		if strings.HasPrefix(u.Scheme, "unix") {
			return failure.New(failure.Config, fmt.Sprintf("the PROXY protocol needs an http or https URL, not %s", &u))
		}
	}
	if c.senders, err = proxyprotocol.ParseSenders(c.from); err != nil {
		return failure.Wrap(failure.Config,
			"--proxy-protocol-from must list the addresses, CIDR networks or host names of the load balancers", err)
	}
	return nil
}

// listenProxied returns listeners that require the PROXY protocol on urls. They serve the same as the ordinary
// URLs, and use TLS if all of those do. Otherwise a Compose override that secures only the ordinary URLs would
// leave a port open that checks no certificates.
func (p *Proxy) listenProxied(
	ctx context.Context, deps Dependencies, urls, ordinary *config.URLs,
) ([]net.Listener, error) {
	if urls == nil || len(urls.List()) == 0 {
		return nil, nil
	}
	if deps.Network == nil {
		return nil, failure.New(failure.Config, "the PROXY protocol needs Dependencies.Network")
	}
	ordinaryHasTLS := hasScheme(ordinary, "https") || hasScheme(ordinary, "unixs")
	if hasScheme(urls, "http") && ordinaryHasTLS && !hasScheme(ordinary, "http") {
		secure := strings.ReplaceAll(urls.String(), "http://", "https://")
		p.log.Warn("the PROXY protocol port requires TLS, because the ordinary port does: write its URL with https",
			"urls", secure)
		urls = config.NewURLs(config.Listen, strings.Split(secure, ",")...)
	}
	listeners := proxyprotocol.Config{Logger: p.log, Senders: p.config.proxyProtocol.senders, Ready: p.hasNode}
	return deps.Network.ListenWith(ctx, urls, listeners.Listen)
}

func hasScheme(urls *config.URLs, scheme string) bool {
	return slices.ContainsFunc(urls.List(), func(u url.URL) bool { return u.Scheme == scheme })
}

// awaitNode closes hasNode once a node has reported to the proxy, or at once if the process has its own.
func (p *Proxy) awaitNode(ctx context.Context) {
	hasNode := func(*routing.Table) bool {
		state, _ := p.topology.State()
		return p.config.Own != "" || len(state.Reports) > 0
	}
	if _, ok := await.Until(ctx, p.topology.Changed, hasNode); ok {
		close(p.hasNode)
	}
}
