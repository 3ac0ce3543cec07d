package app

import (
	"context"
	"net/http"
	"slices"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/proxy/internal/edge"
	"github.com/holdfastdb/holdfast/proxy/internal/web/access"
	"github.com/holdfastdb/holdfast/proxy/internal/web/gateway"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/network/grpcserver"
)

// HTTPConfig configures HTTP for clients.
type HTTPConfig struct {
	// ListenURLs, if not empty, serve all HTTP, and the client URLs then serve only gRPC.
	ListenURLs *config.URLs
	// Gateway enables the JSON API.
	Gateway bool
	// Origins and Hosts are the values of --cors and --host-whitelist.
	Origins, Hosts string
}

func newHTTPConfig() HTTPConfig {
	return HTTPConfig{ListenURLs: config.NewURLs(config.Listen), Gateway: true, Hosts: "*"}
}

func (c *HTTPConfig) declare(set *config.Set) {
	set.Group("HTTP", func(f *pflag.FlagSet) {
		f.Var(c.ListenURLs, "listen-client-http-urls", "URLs to serve all HTTP on. --listen-client-urls then serve only gRPC.")
		f.BoolVar(&c.Gateway, "enable-grpc-gateway", c.Gateway, "Serve the JSON API under /v3/.")
		f.StringVar(&c.Origins, "cors", c.Origins,
			"Comma-separated origins of other sites' web pages that may call the HTTP API; * allows all.")
		f.StringVar(&c.Hosts, "host-whitelist", c.Hosts,
			"Comma-separated host names accepted in HTTP requests without TLS; * allows all, except to web pages.")
	})
}

// serveHTTP returns the HTTP handler for the client URLs. If HTTP has its own URLs, it binds them and returns nil.
func (p *Proxy) serveHTTP(ctx context.Context, deps Dependencies, requestBytesMax int) (handler http.Handler, err error) {
	c := p.config.HTTP
	routes := http.NewServeMux()
	routes.Handle("/", p.HTTP(deps.MetricsHandler))
	routes.HandleFunc("/debug/vars", p.http.Vars) // as in etcd, not on the metrics URLs
	handler, origins := routes, gateway.ParseAllowList(c.Origins)
	refused := func(r *http.Request, method string, err error) {
		p.edge.AuditRefusal(edge.AsHTTPClient(false)(r.Context(), r), method, err)
	}
	hosts := gateway.ParseAllowList(c.Hosts)
	var check func(*http.Request) error
	if reach := p.clientReach(deps); reach == access.Nowhere { // --listen-client-http-urls may lack TLS
		check = reach.Check
	}
	if c.Gateway {
		handler, err = gateway.New(ctx, gateway.Config{
			Conn: p.local, RequestBytesMax: requestBytesMax, Origins: origins, Refused: refused,
			Hosts: slices.Concat(hosts, p.advertisedHosts()), Check: check,
			Admit:      p.intake.Admit,
			Unreceived: p.edge.Unreceived,
			CertAuth:   func() bool { return deps.Network.ClientCertAuth() && p.rights.Enabled() },
		}, handler)
		if err != nil {
			return nil, err
		}
	}
	handler = gateway.GuardBrowsers(origins, hosts, refused, handler)
	if c.ListenURLs == nil || len(c.ListenURLs.List()) == 0 {
		return handler, nil
	}
	listeners, err := deps.listen(ctx, c.ListenURLs)
	if err == nil {
		p.httpServer = deps.Network.Serve(grpcserver.Config{
			Logger: deps.Logger, HTTP: handler, HTTPConnContext: gateway.ConnContext(), GraceMax: p.config.DrainTimeout,
		}, listeners...)
	}
	return nil, err
}

func (p *Proxy) advertisedHosts() (hosts []string) {
	for _, own := range p.config.AdvertiseClientURLs.List() {
		hosts = append(hosts, own.Hostname())
	}
	return hosts
}

// clientReach returns from where a client without a certificate can use the API. If the client URLs require a
// certificate, then so do those for HTTP and for the PROXY protocol.
func (p *Proxy) clientReach(deps Dependencies) access.Reach {
	certificates := deps.Network.RequiresClientCerts()
	reach := access.ReachOf(p.config.ListenClientURLs.List(), certificates)
	for _, urls := range []*config.URLs{p.config.HTTP.ListenURLs, p.config.proxyProtocol.clientURLs} {
		if urls != nil && reach != access.Nowhere {
			reach = max(reach, access.ReachOf(urls.List(), certificates))
		}
	}
	return reach
}
