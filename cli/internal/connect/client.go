package connect

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/services/base/failure"
)

// Client is a connection to a cluster, for etcd's generated gRPC clients. It is safe for concurrent
// use.
//
// It sends all calls to one endpoint, and moves to the next after a call finds that one unavailable
// or damaged, or times out. It does not repeat such a call, because a write may have taken effect; see
// [Retry]. It logs in when needed, and repeats a unary call that was refused for an outdated token.
type Client struct {
	dialer *Dialer
	conns  []*grpc.ClientConn
	// endpoints holds the URL of each connection.
	endpoints []string
	// login admits one login at a time. It guards worked, which is set after the first success, and refused, which is
	// when the password was last refused after that.
	login   chan struct{}
	worked  bool
	refused time.Time
	trips   roundTrips
	// clusterID is that of the latest response with a header, or 0.
	clusterID atomic.Uint64

	mu      sync.Mutex
	current session
}

// session is the endpoint and the token that calls use.
type session struct {
	endpoint int
	loggedIn bool
	token    string
}

// Connect returns a client that connects in the background. ctx only limits the wait for a password. Errors are
// of kind failure.Config.
func (c *Flags) Connect(ctx context.Context, logger *slog.Logger) (*Client, error) {
	if len(c.Endpoints) == 0 {
		return nil, failure.New(failure.Config, "--"+c.endpointsFlag()+" is required (see --help)")
	}
	dialer, err := c.Dialer(ctx, logger)
	if err != nil {
		return nil, err
	}
	client := &Client{dialer: dialer, endpoints: c.Endpoints, login: make(chan struct{}, 1)}
	for _, endpoint := range c.Endpoints {
		conn, err := dialer.Dial(endpoint)
		if err != nil {
			return nil, errors.Join(failure.Wrap(failure.Config, "--"+c.endpointsFlag(), err), client.Close())
		}
		client.conns = append(client.conns, conn)
	}
	return client, nil
}

// Close closes the connections.
func (c *Client) Close() error {
	var errs []error
	for _, conn := range c.conns {
		errs = append(errs, conn.Close())
	}
	return errors.Join(errs...)
}

// Endpoints returns the number of endpoints.
func (c *Client) Endpoints() int { return len(c.conns) }

// Endpoint returns the endpoint that gets the calls now.
func (c *Client) Endpoint() string { return c.endpoints[c.load().endpoint] }

// Invoke implements grpc.ClientConnInterface.
func (c *Client) Invoke(ctx context.Context, method string, request, response any, options ...grpc.CallOption) error {
	const loginsMax = 3 // in etcd, every change of a user or role outdates a JWT
	for attempt := 1; ; attempt++ {
		s, err := c.session(ctx)
		if err != nil {
			return err
		}
		began := time.Now()
		if err = c.conns[s.endpoint].Invoke(withToken(ctx, s.token), method, request, response, options...); err == nil {
			c.trips.observe(request, time.Since(began))
			c.noteCluster(response)
		}
		if err = c.observe(s, err); !needsLogin(err) || attempt == loginsMax {
			return err
		}
	}
}

// NewStream implements grpc.ClientConnInterface. After a stream fails for an outdated token, the next
// call logs in again.
func (c *Client) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, options ...grpc.CallOption) (grpc.ClientStream, error) {
	s, err := c.session(ctx)
	if err != nil {
		return nil, err
	}
	inner, err := c.conns[s.endpoint].NewStream(withToken(ctx, s.token), desc, method, options...)
	if err != nil {
		return nil, c.observe(s, err)
	}
	return &stream{ClientStream: inner, client: c, session: s}, nil
}

type stream struct {
	grpc.ClientStream
	client  *Client
	session session
}

func (s *stream) RecvMsg(message any) error {
	return s.client.observe(s.session, s.ClientStream.RecvMsg(message))
}

// Reset moves to the next endpoint and discards the token. It is for failures that are not gRPC
// errors, such as a stalled or cancelled watch.
func (c *Client) Reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.current = session{endpoint: (c.current.endpoint + 1) % len(c.conns)}
}

// observe updates the session after a call that used s, and returns the error for the caller.
func (c *Client) observe(s session, err error) error {
	if err == nil {
		return nil
	}
	if c.dialer.user == "" && errors.Is(err, rpctypes.ErrGRPCUserEmpty) {
		return status.Error(codes.PermissionDenied, "auth is enabled: name a user, or a client certificate and its key")
	}
	if c.dialer.fixedToken != "" && needsLogin(err) {
		return status.Error(codes.PermissionDenied, "--"+c.dialer.prefix+"auth-jwt-token is invalid or has expired")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch code := status.Code(err); {
	case c.current != s: // another call has already reacted
	case needsLogin(err):
		c.current = session{endpoint: s.endpoint}
	case code == codes.Unavailable, code == codes.DeadlineExceeded, needsOtherMember(err):
		c.current.endpoint = (s.endpoint + 1) % len(c.conns)
	}
	return err
}

// session returns the current session, after logging in if necessary.
func (c *Client) session(ctx context.Context) (session, error) {
	if s := c.load(); s.loggedIn {
		return s, nil
	}
	select {
	case c.login <- struct{}{}:
		defer func() { <-c.login }()
	case <-ctx.Done():
		return session{}, status.FromContextError(ctx.Err()).Err()
	}
	s := c.load()
	if s.loggedIn {
		return s, nil
	}
	token, err := c.logIn(ctx, s.endpoint)
	if err != nil {
		return s, c.observe(s, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.current.loggedIn, c.current.token = true, token
	return c.current, nil
}

// loginInterval is the least time between logins with an outdated password, each of which costs the cluster a hash.
const loginInterval = time.Second

// logIn returns a new token. The caller holds c.login.
func (c *Client) logIn(ctx context.Context, endpoint int) (string, error) {
	// This error is transient, because the password file worked before and may be updated soon.
	const text = "authentication failed: the password in %s no longer works; write the new one to that file"
	outdated := loginError{codes.Unavailable, fmt.Sprintf(text, c.dialer.password.file)}
	if time.Since(c.refused) < loginInterval {
		return "", outdated
	}
	token, err := c.dialer.token(ctx, c.conns[endpoint])
	if errors.Is(err, rpctypes.ErrGRPCAuthFailed) && c.worked && c.dialer.password.rotates() {
		c.refused = time.Now()
		return "", outdated
	}
	c.worked = c.worked || err == nil
	return token, err
}

func (c *Client) load() session {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.current
}
