// Package rights asks the consensus tier what a client may do, for the calls that a proxy serves without a
// node: watches, keepalives and the first steps of some others. The rules are in
// consensus-node/internal/state/auth/DESIGN.md.
package rights

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/topology"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
)

// Caller sends calls to the consensus tier. calls.Client implements it.
type Caller interface {
	Do(ctx context.Context, call *calls.Call) (*consensusv1.Answer, error)
}

// Authorizer is one proxy's access to the auth state. It is safe for concurrent use.
type Authorizer struct {
	caller   Caller
	topology *topology.Follower
	started  time.Time
	// confirmed is the start of the latest successful linearizable read, as a time.Duration since started,
	// or 0 if there was none.
	confirmed await.Highest[time.Duration]
	fetches   singleflight.Group
	names     *names

	mu      sync.Mutex
	streams map[*Stream]struct{}
}

// New returns an Authorizer. The caller must run Run.
func New(caller Caller, follower *topology.Follower) *Authorizer {
	return &Authorizer{caller: caller, topology: follower, started: time.Now().Add(-1), streams: map[*Stream]struct{}{}, names: newNames()}
}

func (a *Authorizer) version() api.AuthVersion { return a.topology.Table().AuthVersion }

func (a *Authorizer) wait(w timing.Wait) time.Duration { return a.topology.Timing().Of(w) }

// Enabled reports whether auth is enabled, as far as this proxy knows.
func (a *Authorizer) Enabled() bool { return a.version().Enabled() }

// Permit returns an error unless a node confirms that the call's client may make it. It does not run the
// call. The returned credentials replace the call's for the rest of its stream or its work, and do not
// expire. While auth is off Permit asks no node.
func (a *Authorizer) Permit(ctx context.Context, call *calls.Call) (*consensusv1.Credentials, error) {
	if !a.Enabled() {
		return call.Credentials, nil
	}
	response, _, err := a.ask(ctx, Question(call))
	if response.GetCredentials() == nil { // refused, or auth has just been disabled
		return call.Credentials, err
	}
	return response.GetCredentials(), nil
}

// Question returns the call that asks whether a call is permitted.
func Question(call *calls.Call) *calls.Call {
	return &calls.Call{
		Method: consensusv1.Method_METHOD_AUTHORIZE, Class: routing.Linearizable, Work: routing.Barrier, Checked: call.Method,
		Request: call.Request, Credentials: call.Credentials, SpanContext: call.SpanContext, RequireLeader: call.RequireLeader,
	}
}

func (a *Authorizer) ask(
	ctx context.Context, question *calls.Call,
) (*consensusv1.Authorization, api.AuthVersion, error) {
	answer, err := a.read(ctx, question)
	if err != nil {
		return nil, 0, err
	}
	response := &consensusv1.Authorization{}
	if err := response.UnmarshalVT(answer.GetResponse()); err != nil {
		return nil, 0, status.Error(codes.Internal, "proxy: malformed authorization from the consensus node")
	}
	if token := question.Credentials.GetToken(); len(token) > 0 && response.GetUser() != "" {
		a.names.remember(token, response.GetUser())
	}
	return response, api.AuthVersion(answer.GetAuthVersion()), nil
}

// read makes a linearizable read, which proves that the proxy has missed no earlier auth change: the Caller
// has recorded the answer's version in the topology before it returns.
func (a *Authorizer) read(ctx context.Context, call *calls.Call) (*consensusv1.Answer, error) {
	began := time.Since(a.started)
	answer, err := a.caller.Do(ctx, call)
	if err == nil {
		a.confirmed.Raise(began)
	}
	return answer, err
}
