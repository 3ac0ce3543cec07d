package authorize

import (
	"context"
	"crypto/rand"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/auth"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/host"
)

// Tokens is the kind of token that a member issues and accepts. At most one field is set; with neither,
// only certificates identify users.
type Tokens struct {
	Simple *SimpleTokens
	JWT    *JWTProvider
}

func (t Tokens) verify(applied *apply.View, token []byte) (auth.Caller, error) {
	state := applied.Auth
	switch {
	case t.Simple != nil:
		return t.Simple.verify(state, token)
	case t.JWT == nil:
		return auth.Caller{}, rpctypes.ErrGRPCInvalidAuthToken
	}
	claims, err := t.JWT.Verify(token)
	if err != nil {
		return auth.Caller{}, err
	}
	if !claims.ValidIn(applied.Generation()) {
		return auth.Caller{}, rpctypes.ErrGRPCInvalidAuthToken
	}
	since, exists := state.Since(claims.User)
	if !exists {
		since = state.Revision() // any later change may have been the user's deletion
	}
	if claims.Revision < since || claims.Revision > state.Revision() {
		return auth.Caller{}, rpctypes.ErrGRPCAuthOldRevision
	}
	return state.Caller(claims.User), nil
}

const (
	// extendMax limits the tokens whose expiry one request extends. Others are extended after their next use.
	extendMax = 8192
	// extendInterval is the pause between two requests that extend the expiry of tokens.
	extendInterval = 100 * time.Millisecond
)

// SimpleTokens creates and verifies random tokens, and extends the expiry of those that are in use.
type SimpleTokens struct {
	Clock TokenClock

	ttl  time.Duration
	wake chan struct{}

	mu  sync.Mutex
	due map[auth.TokenHash]struct{}
}

// NewSimpleTokens returns tokens that expire when they have not been used for ttl. The caller must call Start and run Extend.
func NewSimpleTokens(ttl time.Duration) *SimpleTokens {
	return &SimpleTokens{ttl: ttl, wake: make(chan struct{}, 1), due: map[auth.TokenHash]struct{}{}}
}

// Start starts the clock. It does not begin before the last use of a stored token, even if the wall clock was set back.
func (s *SimpleTokens) Start(state *auth.View, hasLeader func() bool) {
	lastUseMs := state.LastTokenExpiryMs() - s.expiryMs(time.UnixMilli(0))
	s.Clock.start(max(host.Now().UnixMilli(), lastUseMs), host.Current().Uptime, hasLeader)
}

func (s *SimpleTokens) now() time.Time {
	nowMs, _ := s.Clock.Read()
	return time.UnixMilli(nowMs)
}

// expiryMs returns the expiry of a token that is used now. It adds a tenth of the TTL, so that not every use
// of the token needs a write to extend it.
func (s *SimpleTokens) expiryMs(now time.Time) int64 { return now.Add(s.ttl + s.ttl/10).UnixMilli() }

// create returns a new token and the command that records it.
func (s *SimpleTokens) create() (string, *journalv1.Command) {
	token, now := rand.Text(), s.now()
	return token, &journalv1.Command{Command: &journalv1.Command_Login{Login: &journalv1.Login{
		TokenHash: []byte(auth.HashToken([]byte(token))), NowMs: now.UnixMilli(), ExpiresMs: s.expiryMs(now),
	}}}
}

func (s *SimpleTokens) verify(state *auth.View, token []byte) (auth.Caller, error) {
	hash := auth.HashToken(token)
	user, expiresMs, ok := state.Token(hash)
	leftMs := expiresMs - s.now().UnixMilli()
	if !ok || leftMs <= 0 {
		return auth.Caller{}, rpctypes.ErrGRPCInvalidAuthToken
	}
	if leftMs < s.ttl.Milliseconds() {
		s.markDue(hash)
	}
	return state.Caller(user), nil
}

func (s *SimpleTokens) markDue(hash auth.TokenHash) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.due) < extendMax {
		s.due[hash] = struct{}{}
	}
	await.Notify(s.wake)
}

// takeDue returns the used tokens that still need an extension in the given state.
func (s *SimpleTokens) takeDue(state *auth.View, now time.Time) (hashes [][]byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for hash := range s.due {
		if _, expiresMs, ok := state.Token(hash); ok && expiresMs < now.Add(s.ttl).UnixMilli() {
			hashes = append(hashes, []byte(hash))
		}
	}
	clear(s.due)
	return hashes
}

// Extend asks the leader to extend the expiry of the tokens that were used, until ctx ends. state returns the
// current auth state, or nil once the node has stopped.
func (s *SimpleTokens) Extend(
	ctx context.Context, state func() *auth.View, send func(context.Context, *consensusv1.Call) (*consensusv1.Answer, error),
) error {
	for clock.Pause(ctx, extendInterval) == nil {
		select {
		case <-s.wake:
		case <-ctx.Done():
			return nil
		}
		current, now := state(), s.now()
		if current == nil {
			break
		}
		hashes := s.takeDue(current, now)
		if len(hashes) == 0 {
			continue
		}
		request, err := (&journalv1.ExtendTokens{TokenHashes: hashes, ExpiresMs: s.expiryMs(now)}).MarshalVT()
		if err != nil {
			return err
		}
		// After a failure, the next use of each token makes it due again.
		_, _ = send(ctx, &consensusv1.Call{
			Method: consensusv1.Method_METHOD_EXTEND_TOKENS, Request: request, Credentials: api.InternalCredentials(),
		})
	}
	return nil
}
