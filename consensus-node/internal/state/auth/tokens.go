package auth

import (
	"cmp"
	"crypto/sha256"
	"math"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

const (
	// TokensPerUserMax limits a user's simple tokens. A login beyond the limit revokes the user's token that
	// expires first.
	TokensPerUserMax = 1 << 16
	// pruneMax limits the expired tokens that one login drops.
	pruneMax = 64
)

// TokenHash is the SHA-256 of a simple token.
type TokenHash string

// HashToken returns the hash under which a token is stored.
func HashToken(text []byte) TokenHash {
	sum := sha256.Sum256(text)
	return TokenHash(sum[:])
}

type token struct {
	user      string
	expiresMs int64
	hash      TokenHash
}

func tokenLess(a, b token) bool {
	return cmp.Or(cmp.Compare(a.user, b.user), cmp.Compare(a.expiresMs, b.expiresMs), cmp.Compare(a.hash, b.hash)) < 0
}

// Token returns the user of a simple token, and its expiry in milliseconds. The token may
// have expired.
func (v *View) Token(hash TokenHash) (user string, expiresMs int64, ok bool) {
	found, ok := v.tokens.Get(hash)
	return found.user, found.expiresMs, ok
}

// LastTokenExpiryMs returns the latest expiry of any simple token, or 0.
func (v *View) LastTokenExpiryMs() (last int64) {
	v.tokens.Scan(func(_ TokenHash, t token) bool {
		last = max(last, t.expiresMs)
		return true
	})
	return last
}

// Login records a token for a user whose password was verified at the given revision.
func (t *Table) Login(name string, revision uint64, login *journalv1.Login, b *dbformat.Batch) error {
	c, err := t.Recheck(name, revision)
	_, taken := t.state.tokens.Get(TokenHash(login.GetTokenHash()))
	switch {
	case !t.state.enabled:
		return rpctypes.ErrGRPCAuthNotEnabled
	case err != nil, c.user == nil, taken, len(login.GetTokenHash()) != sha256.Size:
		return rpctypes.ErrGRPCAuthFailed
	}
	for range pruneMax {
		first, ok := t.firstToken(name)
		if !ok || first.expiresMs > login.GetNowMs() && t.tokenCounts[name] < TokensPerUserMax {
			break
		}
		t.dropToken(first, b)
	}
	t.putToken(token{user: c.user.name, expiresMs: login.GetExpiresMs(), hash: TokenHash(login.GetTokenHash())}, b)
	return nil
}

// Extend postpones the expiry of tokens. It never shortens one.
func (t *Table) Extend(extend *journalv1.ExtendTokens, b *dbformat.Batch) {
	for _, hash := range extend.GetTokenHashes() {
		if found, ok := t.state.tokens.Get(TokenHash(hash)); ok && found.expiresMs < extend.GetExpiresMs() {
			found.expiresMs = extend.GetExpiresMs()
			t.putToken(found, b)
		}
	}
}

// firstToken returns the token of a user that expires first.
func (t *Table) firstToken(user string) (first token, ok bool) {
	t.byUser.Ascend(token{user: user, expiresMs: math.MinInt64}, func(found token) bool {
		first, ok = found, found.user == user
		return false
	})
	return first, ok
}

func (t *Table) putToken(added token, b *dbformat.Batch) {
	t.indexToken(added)
	b.Put(schema.OwnAuthTokens, []byte(added.hash), append(numberRow(uint64(added.expiresMs)), added.user...))
}

func (t *Table) indexToken(added token) {
	t.view = nil
	if old, replaced := t.state.tokens.Set(added.hash, added); replaced {
		t.byUser.Delete(old)
	} else {
		t.tokenCounts[added.user]++
	}
	t.byUser.Set(added)
}

func (t *Table) dropToken(old token, b *dbformat.Batch) {
	t.view = nil
	t.state.tokens.Delete(old.hash)
	t.byUser.Delete(old)
	if t.tokenCounts[old.user]--; t.tokenCounts[old.user] == 0 {
		delete(t.tokenCounts, old.user)
	}
	b.Remove(schema.OwnAuthTokens, []byte(old.hash))
}

func (t *Table) dropTokens(user string, b *dbformat.Batch) {
	for first, ok := t.firstToken(user); ok; first, ok = t.firstToken(user) {
		t.dropToken(first, b)
	}
}
