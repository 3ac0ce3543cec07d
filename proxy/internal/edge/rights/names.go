package rights

import (
	"context"
	"hash/maphash"
	"sync"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

const (
	// namesMax limits the tokens whose users are remembered.
	namesMax = 1 << 14
	// lookupTimeout limits the wait for the user of a token, and lookupsMax the lookups in the background.
	lookupTimeout = timing.T
	lookupsMax    = 16
)

// names remembers the user of each token, which never changes. It is for logs, statistics and fair queues only: a
// remembered token may have become invalid.
type names struct {
	seed    maphash.Seed
	lookups chan struct{}

	mu     sync.RWMutex
	byHash map[uint64]string
}

func newNames() *names {
	return &names{seed: maphash.MakeSeed(), lookups: make(chan struct{}, lookupsMax), byHash: map[uint64]string{}}
}

func (n *names) remember(token []byte, user string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.byHash) == namesMax {
		clear(n.byHash)
	}
	n.byHash[maphash.Bytes(n.seed, token)] = user
}

// knownUser returns the user that credentials name, if that is known without asking a node.
func (a *Authorizer) knownUser(credentials *consensusv1.Credentials) (user string, known bool) {
	switch token := credentials.GetToken(); {
	case !a.Enabled():
		return "", true
	case credentials.GetSession() != nil:
		return credentials.GetSession().GetUser(), true
	case len(token) == 0:
		return string(credentials.GetCommonName()), true
	default:
		a.names.mu.RLock()
		defer a.names.mu.RUnlock()
		user, known = a.names.byHash[maphash.Bytes(a.names.seed, token)]
		return user, known
	}
}

// KnownUser is User without waiting. For a new token it returns an empty name, and looks it up for later calls.
func (a *Authorizer) KnownUser(ctx context.Context, credentials *consensusv1.Credentials) string {
	user, known := a.knownUser(credentials)
	if !known {
		a.WithUser(ctx, credentials, func(string) {})
	}
	return user
}

// User returns the name of the user that credentials stand for. It grants nothing. For a new token it asks
// a node. The result is empty if auth is off, the token is invalid, or no node answers within lookupTimeout.
func (a *Authorizer) User(ctx context.Context, credentials *consensusv1.Credentials) string {
	if user, known := a.knownUser(credentials); known {
		return user
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), a.wait(lookupTimeout))
	defer cancel()
	response, _, _ := a.ask(ctx, Question(&calls.Call{Method: consensusv1.Method_METHOD_STATUS, Credentials: credentials}))
	return response.GetUser()
}

// WithUser passes the result of User to use, from another goroutine if a node must be asked. It does not
// block: if too many lookups are running, the name is empty.
func (a *Authorizer) WithUser(ctx context.Context, credentials *consensusv1.Credentials, use func(user string)) {
	if user, known := a.knownUser(credentials); known {
		use(user)
		return
	}
	select {
	case a.names.lookups <- struct{}{}:
		go func() {
			defer func() { <-a.names.lookups }()
			use(a.User(stage.With(ctx, nil), credentials))
		}()
	default:
		use("")
	}
}
