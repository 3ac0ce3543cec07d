// Package gateway serves etcd's JSON API under /v3/, over HTTP and WebSocket. It translates each request
// into a call of the proxy's in-process client, so that it passes the same permissions, limits and metrics
// as a gRPC call. As in etcd, only a token identifies a user here, never a certificate.
package gateway

import (
	"context"
	"errors"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/gorilla/websocket"
	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/etcdserverpb/gw"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	electiongw "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb/gw"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	lockgw "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb/gw"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/services/network/inprocess"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// Config configures the gateway.
type Config struct {
	Conn grpc.ClientConnInterface
	// RequestBytesMax is the limit that Conn applies to an encoded request.
	RequestBytesMax int
	// Origins are the web pages that may call the API.
	Origins AllowList
	// Hosts are the server's own names, besides localhost and IP addresses. Their pages may call the API too.
	Hosts []string
	// Check, if not nil, returns an error for a request that must not reach the API.
	Check func(*http.Request) error
	// CertAuth reports whether a certificate identifies a user on the gRPC API at the moment.
	CertAuth func() bool
	Refused  Refusals
	// Unreceived, if not nil, is called for a call that is malformed or got no memory. ctx has the
	// call's stages, peer and metadata.
	Unreceived func(ctx context.Context, method string, err error)
	// Admit is intake.Intake.Admit. It may be nil.
	Admit func(ctx context.Context, bytesMax int64, receive func() (int64, error)) (release func(), err error)
}

type gateway struct {
	config Config
	codec  *codec
	routes *runtime.ServeMux
}

// New returns a handler that serves /v3/ and its old name /v3beta/, and passes other requests to next.
func New(ctx context.Context, config Config, next http.Handler) (http.Handler, error) {
	g := &gateway{config: config, codec: newCodec(config.RequestBytesMax)}
	g.routes = runtime.NewServeMux(
		runtime.WithMarshalerOption(runtime.MIMEWildcard, g.codec), runtime.WithErrorHandler(writeError),
		runtime.WithIncomingHeaderMatcher(matchHeader),
		runtime.WithDisableHTTPMethodOverride(), // it would consume the JSON as a form, and make an empty request
	)
	conn := exchangeConn{config.Conn}
	err := errors.Join(
		gw.RegisterKVHandlerClient(ctx, g.routes, pb.NewKVClient(conn)),
		gw.RegisterWatchHandlerClient(ctx, g.routes, pb.NewWatchClient(conn)),
		gw.RegisterLeaseHandlerClient(ctx, g.routes, pb.NewLeaseClient(conn)),
		gw.RegisterClusterHandlerClient(ctx, g.routes, pb.NewClusterClient(conn)),
		gw.RegisterMaintenanceHandlerClient(ctx, g.routes, pb.NewMaintenanceClient(conn)),
		gw.RegisterAuthHandlerClient(ctx, g.routes, pb.NewAuthClient(conn)),
		lockgw.RegisterLockHandlerClient(ctx, g.routes, v3lockpb.NewLockClient(conn)),
		electiongw.RegisterElectionHandlerClient(ctx, g.routes, v3electionpb.NewElectionClient(conn)),
	)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if path, old := strings.CutPrefix(r.URL.Path, "/v3beta/"); old {
			r = r.Clone(r.Context())
			r.URL.Path, r.URL.RawPath = "/v3/"+path, ""
		}
		if strings.HasPrefix(r.URL.Path, "/v3/") {
			g.serve(w, r)
		} else {
			next.ServeHTTP(w, r)
		}
	}), err
}

// zeroTimeout matches the values of Grpc-Timeout that mean no timeout in etcd, but have expired for grpc-gateway.
var zeroTimeout = regexp.MustCompile(`^0+[HMSmun]$`)

// matchHeader passes the trace context on, beside grpc-gateway's usual headers.
func matchHeader(name string) (string, bool) {
	if name == "Traceparent" || name == "Tracestate" {
		return name, true
	}
	// As in etcd, Grpc-Metadata-NAME sets NAME, such as the token. A gRPC client can set any metadata too.
	return runtime.LegacyHeaderMatcher(name)
}

// errCommonName is etcd's text, which APISIX looks for.
const errCommonName = "CommonName of client sending a request against gateway will be ignored and not used as expected"

func (g *gateway) serve(w http.ResponseWriter, r *http.Request) {
	if zeroTimeout.MatchString(r.Header.Get("Grpc-Timeout")) {
		r.Header.Del("Grpc-Timeout")
	}
	client := &peer.Peer{Addr: remoteAddr(r.RemoteAddr), LocalAddr: connectionOf(r).local}
	if r.TLS != nil {
		// This is for the audit log. The user comes from LocalAddr, which has none.
		client.AuthInfo = credentials.TLSInfo{State: *r.TLS}
	}
	r = r.WithContext(inprocess.WithValues(r.Context(), peer.NewContext(context.Background(), client)))
	refusal := g.checkPage(r) // missing CORS headers only hide the response: a browser would still send the write
	if refusal == nil && g.config.Check != nil {
		refusal = g.config.Check(r)
	}
	switch {
	case r.TLS != nil && len(r.TLS.VerifiedChains) > 0 && r.TLS.VerifiedChains[0][0].Subject.CommonName != "" && g.config.CertAuth():
		g.config.Refused.deny(w, r, errCommonName, http.StatusBadRequest)
	case refusal != nil:
		g.config.Refused.deny(w, r, refusal.Error(), http.StatusForbidden)
	case websocket.IsWebSocketUpgrade(r):
		g.serveWebSocket(w, r, client)
	default:
		g.serveHTTP(w, r, client)
	}
}

// serveHTTP serves one call whose request is the body of r.
func (g *gateway) serveHTTP(w http.ResponseWriter, r *http.Request, client *peer.Peer) {
	arrival := &stage.Record{Context: peer.NewContext(context.Background(), client), Began: stage.Now()}
	ctx := stage.With(peer.NewContext(r.Context(), client), arrival)
	x := newExchange(w, r, func() error { return http.NewResponseController(w).SetWriteDeadline(time.Now()) })
	defer x.end()
	if strings.HasPrefix(r.URL.Path, "/v3/kv/") {
		release, err := g.receive(ctx, r)
		x.releaseRequest = sync.OnceFunc(release)
		if err != nil {
			g.unreceived(ctx, r, err)
			writeError(ctx, g.routes, g.codec, w, r, err)
			return
		}
	}
	g.route(x, r.WithContext(x.attach(ctx, arrival)))
}

func (g *gateway) unreceived(ctx context.Context, r *http.Request, cause error) {
	method := methodsByPath()[r.URL.Path]
	ctx, err := runtime.AnnotateIncomingContext(ctx, g.routes, r, method)
	if err == nil && method != "" && g.config.Unreceived != nil {
		g.config.Unreceived(ctx, method, cause)
	}
}

// streamedRequests has a constructor for the messages of each route whose body is a stream of them.
var streamedRequests = map[string]func() proto.Message{
	"/v3/watch":           func() proto.Message { return &pb.WatchRequest{} },
	"/v3/lease/keepalive": func() proto.Message { return &pb.LeaseKeepAliveRequest{} },
}

func (g *gateway) route(w http.ResponseWriter, r *http.Request) {
	if newRequest := streamedRequests[r.URL.Path]; newRequest != nil && r.Method == http.MethodPost {
		_ = http.NewResponseController(w).EnableFullDuplex() // HTTP/2 and WebSocket are always full duplex
		body, err := g.codec.checkFirst(r.Body, newRequest())
		if err != nil {
			w.Header().Set("Connection", "close") // the rest of the body stays unread
			writeError(r.Context(), g.routes, g.codec, w, r, err)
			return
		}
		r.Body = body
	} else {
		r.Body = singleBody{r.Body, func(err error) { //nolint:contextcheck // it passes that of r
			g.config.Refused.report(r, err)
			g.unreceived(r.Context(), r, err)
		}}
	}
	g.routes.ServeHTTP(w, r)
}

// remoteAddr is a client's address as net/http reports it.
type remoteAddr string

func (remoteAddr) Network() string  { return "http" }
func (a remoteAddr) String() string { return string(a) }
