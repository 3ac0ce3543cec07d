// Package console serves the web console: static files from the binary, and a JSON API for them.
//
// The API calls the proxy's own API with the browser's credentials, so it can show and change nothing
// that the user could not with etcdctl. It changes keys only if Config.Writes is set, and each write compares the
// revision at which its key was read. The page holds its token itself and sends it in a header; there are no
// cookies. The page inserts all data as text, and the Content-Security-Policy forbids anything else.
package console

import (
	"context"
	"embed"
	"encoding/json"
	"errors"
	"io/fs"
	"net/http"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/proxy/internal/edge"
	"github.com/holdfastdb/holdfast/proxy/internal/web/access"
	"github.com/holdfastdb/holdfast/proxy/internal/web/jsondepth"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

//go:embed static
var static embed.FS

const (
	// requestTimeout limits an API request that does not stream, and each step of an undo. writeTimeout limits
	// each write to the browser.
	requestTimeout = 30 * time.Second
	writeTimeout   = 10 * time.Second
	// bodyBytesMax fits the largest value that can be edited, even if JSON needs six bytes for each of its bytes.
	bodyBytesMax = 8 * valueBytesMax
)

// Config configures the console.
type Config struct {
	Conn grpc.ClientConnInterface
	// AsClient returns a context that carries the HTTP request's credentials and address, for calls on Conn
	// and for Viewer.
	AsClient func(context.Context, *http.Request) context.Context
	Viewer   func(context.Context) (edge.ClientRights, error)
	// Refused records that the console itself refuses the caller.
	Refused func(context.Context, error)
	// Watches is kept at the number of the console's own watches.
	Watches *atomic.Int64
	// Timing returns the cluster's current timing.
	Timing func() timing.Model
	// Hosts are the names under which the console may be reached, besides localhost and IP addresses.
	Hosts []string
	// Reach is that of the client port. Beyond it, only a visitor with a certificate gets access to keys.
	Reach access.Reach
	// JaegerURL is the base URL of Jaeger's UI, or empty.
	JaegerURL string
	// FallbackURLs are the consoles that the page offers when this one does not answer.
	FallbackURLs []string
	// Writes lets the console change keys.
	Writes bool
}

type console struct {
	Config
	// undoing admits one undo at a time, which limits the memory and the disk space of plans.
	undoing chan struct{}
}

// endpoint returns the JSON response to a request.
type endpoint func(context.Context, *http.Request) (any, error)

// New returns the console's handler.
func New(config Config) http.Handler {
	c, mux := console{config, make(chan struct{}, 1)}, http.NewServeMux()
	files, _ := fs.Sub(static, "static") // fails only for an invalid directory name
	mux.Handle("GET /", http.FileServerFS(files))
	mux.HandleFunc("GET /api/tail", c.tail)
	mux.HandleFunc("GET /api/value", c.download)
	mux.HandleFunc("GET /api/undo", c.undo)
	mux.HandleFunc("POST /api/undo", c.undo)
	for pattern, serve := range map[string]endpoint{
		"POST /api/login": c.login, "GET /api/session": c.session,
		"GET /api/overview": c.overview, "GET /api/load": c.load, "GET /api/storage": c.storage, "GET /api/member": c.member,
		"GET /api/keys": c.keys, "GET /api/tree": c.tree, "GET /api/history": c.history, "GET /api/leases": c.leases,
		"GET /api/timeline": c.timeline, "GET /api/revision": c.revision, "GET /api/draft": c.draft, "POST /api/edit": c.edit,
		"GET /api/times": c.times,
	} {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			ctx, cancel := context.WithTimeout(c.AsClient(r.Context(), r), requestTimeout)
			defer cancel()
			_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(requestTimeout + writeTimeout)) // net/http's writers always support deadlines
			r.Body = http.MaxBytesReader(w, r.Body, bodyBytesMax)
			response, err := serve(ctx, r)
			if err != nil {
				if r.ContentLength != 0 && status.Code(err) == codes.InvalidArgument {
					w.Header().Set("Connection", "close") // or net/http would first wait for the rest of the body
				}
				writeError(w, err)
				return
			}
			_ = writeJSON(w, response) // fails only if the browser has gone
		})
	}
	return c.guard(mux)
}

// permitRoot returns an error unless the caller has the root role.
func (c console) permitRoot(ctx context.Context) error {
	viewer, err := c.Viewer(ctx)
	if err == nil && !viewer.Root {
		return c.deny(ctx)
	}
	return err
}

// deny refuses a caller that lacks a permission.
func (c console) deny(ctx context.Context) error {
	c.Refused(ctx, rpctypes.ErrGRPCPermissionDenied)
	return rpctypes.ErrGRPCPermissionDenied
}

// writeJSON writes and flushes one line.
func writeJSON(w http.ResponseWriter, value any) error {
	control := http.NewResponseController(w)
	_ = control.SetWriteDeadline(time.Now().Add(writeTimeout)) // net/http's writers always support deadlines
	defer func() { _ = control.SetWriteDeadline(time.Time{}) }()
	w.Header().Set("Content-Type", "application/json")
	if err := json.NewEncoder(w).Encode(value); err != nil {
		return err
	}
	return control.Flush()
}

type failed struct {
	Error string `json:"error"`
}

// writeError answers 401 if a login would help, which makes the page ask for one.
func writeError(w http.ResponseWriter, err error) {
	code := http.StatusServiceUnavailable
	switch status.Code(err) {
	case codes.Unauthenticated:
		code = http.StatusUnauthorized
	case codes.PermissionDenied:
		code = http.StatusForbidden
	case codes.InvalidArgument, codes.OutOfRange, codes.FailedPrecondition:
		code = http.StatusBadRequest
	default:
	}
	if errors.Is(err, rpctypes.ErrGRPCUserEmpty) || errors.Is(err, rpctypes.ErrGRPCAuthOldRevision) {
		code = http.StatusUnauthorized
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = writeJSON(w, failed{status.Convert(err).Message()}) // fails only if the browser has gone
}

func (c console) login(ctx context.Context, r *http.Request) (any, error) {
	var form struct{ Name, Password string }
	if json.NewDecoder(jsondepth.Limit(r.Body)).Decode(&form) != nil {
		return nil, status.Error(codes.InvalidArgument, "the login must be JSON with a name and a password")
	}
	response, err := pb.NewAuthClient(c.Conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: form.Name, Password: form.Password})
	return map[string]string{"token": response.GetToken()}, err
}

func (c console) session(ctx context.Context, r *http.Request) (any, error) {
	viewer, err := c.Viewer(ctx)
	return object{
		"auth": viewer.AuthEnabled, "user": viewer.User, "root": viewer.Root,
		"jaeger": c.JaegerURL, "writes": c.Writes && c.Reach.Check(r) == nil, "fallbacks": c.FallbackURLs,
	}, err
}
