package app

import (
	"context"
	"fmt"
	"net/url"
	"strings"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/proxy/internal/edge"
	"github.com/holdfastdb/holdfast/proxy/internal/web/console"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/network/grpcserver"
)

// consoleConfig configures the web console. The zero value turns it off.
type consoleConfig struct {
	urls, fallbacks *config.URLs
	hosts, jaeger   string
	writes          bool
}

func (c *consoleConfig) declare(set *config.Set) {
	c.urls, c.fallbacks = config.NewURLs(config.Listen), config.NewURLs(config.Advertise)
	set.Group("Console", func(f *pflag.FlagSet) {
		f.Var(c.urls, "listen-console-urls", "URLs to serve the web console on; https uses the client TLS settings. Off if empty.")
		f.BoolVar(&c.writes, "console-writes", false,
			"Let the console create, edit, delete and restore keys and undo revisions, with the permissions of the user who is logged in.")
		f.StringVar(&c.hosts, "console-hosts", "",
			"Comma-separated host names under which the console may be opened, besides localhost, IP addresses and those of --advertise-client-urls.")
		f.Var(c.fallbacks, "console-fallback-urls",
			"URLs of the cluster's other consoles. The page links to them when this process does not answer.")
		f.StringVar(&c.jaeger, "console-jaeger-url", "", "URL at which browsers reach Jaeger's UI. The console links slow requests to their traces there.")
	})
}

func (c *consoleConfig) check() error {
	if parsed, err := url.Parse(c.jaeger); c.jaeger != "" && (err != nil || parsed.Scheme != "http" && parsed.Scheme != "https" || parsed.Host == "") {
		return failure.New(failure.Config, fmt.Sprintf("--console-jaeger-url is %q: it must start with http:// or https://", c.jaeger))
	}
	return nil
}

// serveConsole binds the console's URLs, if there are any.
func (p *Proxy) serveConsole(ctx context.Context, deps Dependencies) error {
	c := p.config.console
	if c.urls == nil || len(c.urls.List()) == 0 {
		return nil
	}
	listeners, err := deps.listen(ctx, c.urls)
	if err != nil {
		return err
	}
	proxied, err := p.listenProxied(ctx, deps, p.config.proxyProtocol.consoleURLs, c.urls)
	if err != nil {
		return err
	}
	listeners = append(listeners, proxied...)
	hosts := append(strings.Fields(strings.ReplaceAll(c.hosts, ",", " ")), p.advertisedHosts()...)
	handler := console.New(console.Config{
		Conn: p.local, AsClient: edge.AsHTTPClient(deps.Network.ClientCertAuth()), Hosts: hosts, JaegerURL: strings.TrimSuffix(c.jaeger, "/"),
		Viewer: func(ctx context.Context) (edge.ClientRights, error) {
			rights, err := p.edge.RightsOf(ctx)
			p.edge.AuditRefusal(ctx, "Console", err)
			return rights, err
		},
		Watches: &p.consoleWatches, Timing: p.topology.Timing, Writes: c.writes, FallbackURLs: c.fallbacks.Strings(),
		Reach:   p.clientReach(deps),
		Refused: func(ctx context.Context, err error) { p.edge.AuditRefusal(ctx, "Console", err) },
	})
	p.console = deps.Network.Serve(grpcserver.Config{Logger: deps.Logger, HTTP: handler, GraceMax: p.config.DrainTimeout}, listeners...)
	return nil
}

// logConsole says where the console is, or how to turn it on.
func (p *Proxy) logConsole() {
	if p.console == nil {
		p.log.Info("the web console is off: set --listen-console-urls to serve it")
		return
	}
	p.log.Info("serving the web console", "urls", p.config.console.urls.String(), "writes", p.config.console.writes)
}
