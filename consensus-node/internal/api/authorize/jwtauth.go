package authorize

import (
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/network/certs"
)

// This file issues and verifies JSON Web Tokens with etcd's claims and options. Key files are
// reloaded when they change; tokens of the previous key are then invalid.

// errVerifyOnly has etcd's code and text.
var errVerifyOnly = status.Error(codes.Unknown, "auth: token signing attempted with verify-only key")

// generationClaim ties a token to one generation of the cluster, because a restored cluster reuses auth
// revisions. It is a string, which JSON keeps exact. etcd ignores it.
const generationClaim = "holdfast_generation"

// JWTClaims are the contents of a valid token.
type JWTClaims struct {
	User string
	// Revision is the auth revision at which the token was issued.
	Revision uint64
	// generation is the one that issued the token, or empty if the issuer was not this release.
	generation string
	expires    time.Time // zero if the token has no expiry
}

// ValidIn reports whether the token may be used in that generation. A token that names
// none may, because other issuers can share the key.
func (c JWTClaims) ValidIn(generation uint64) bool {
	return c.generation == "" || c.generation == strconv.FormatUint(generation, 10)
}

// JWTProvider issues and verifies tokens. It is safe for concurrent use.
type JWTProvider struct {
	options JWTOptions
	parser  *jwt.Parser
	keys    *certs.Watched[*keys]
}

// NewJWTProvider reads the key files. Its error names the file and is of kind failure.Config.
func NewJWTProvider(o JWTOptions, logger *slog.Logger) (*JWTProvider, error) {
	paths := slices.DeleteFunc([]string{o.privateFile, o.publicFile}, func(path string) bool { return path == "" })
	watched, err := certs.Watch(logger, func(contents [][]byte) (*keys, error) {
		if o.privateFile == "" {
			return o.parseKeys(nil, contents[0])
		}
		return o.parseKeys(contents[0], slices.Concat(contents[1:]...))
	}, paths...)
	if err != nil {
		return nil, err
	}
	parser := jwt.NewParser(jwt.WithValidMethods([]string{o.method.Alg()}), jwt.WithTimeFunc(host.Now))
	return &JWTProvider{options: o, parser: parser, keys: watched}, nil
}

// Issue returns a token for a user. It fails if only a public key is configured.
func (p *JWTProvider) Issue(user string, revision, generation uint64) (string, error) {
	key := p.keys.Get().sign
	if key == nil {
		return "", errVerifyOnly
	}
	claims := jwt.MapClaims{"username": user, "revision": revision, "exp": host.Now().Add(p.options.ttl).Unix()}
	claims[generationClaim] = strconv.FormatUint(generation, 10)
	token, err := jwt.NewWithClaims(p.options.method, claims).SignedString(key)
	if err != nil {
		return "", fmt.Errorf("signing a token: %w", err)
	}
	return token, nil
}

// Verify returns the claims of a token, or ErrGRPCInvalidAuthToken.
func (p *JWTProvider) Verify(token []byte) (JWTClaims, error) {
	k := p.keys.Get()
	claims, ok := k.lookup(token)
	if !ok {
		if claims, ok = p.parse(string(token), k.verify); ok {
			k.remember(string(token), claims)
		}
	}
	if !ok || !claims.expires.IsZero() && !host.Now().Before(claims.expires) {
		return JWTClaims{}, rpctypes.ErrGRPCInvalidAuthToken
	}
	return claims, nil
}

func (p *JWTProvider) parse(token string, key any) (JWTClaims, bool) {
	const exactMax = 1 << 53 // JSON numbers are parsed as float64
	all := jwt.MapClaims{}
	if _, err := p.parser.ParseWithClaims(token, all, func(*jwt.Token) (any, error) { return key, nil }); err != nil {
		return JWTClaims{}, false
	}
	user, _ := all["username"].(string)
	revision, ok := all["revision"].(float64)
	if !ok || user == "" || revision < 0 || revision > exactMax {
		return JWTClaims{}, false
	}
	claims := JWTClaims{User: user, Revision: uint64(revision)}
	claims.generation, _ = all[generationClaim].(string)
	if expires, _ := all.GetExpirationTime(); expires != nil { // the parser has checked its type
		claims.expires = expires.Time
	}
	return claims, true
}
