package api

import (
	"context"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// This file holds what proxies and consensus nodes share to authorize clients: the credentials
// of a call, the auth version, and sets of key ranges. The rules are in
// consensus-node/internal/state/auth/DESIGN.md.

// tokenBytesMax limits the size of a token. A JWT with an RSA-8192 signature has about 1,500 bytes.
const tokenBytesMax = 16 << 10

// invalidToken replaces a token that is empty or too long, so that the node still refuses it.
const invalidToken = "-"

// Credentials returns the credentials of a client's call: the token in its metadata, or else
// commonName, which the caller takes from CommonName. It returns nil for an anonymous call.
func Credentials(ctx context.Context, commonName []byte) *consensusv1.Credentials {
	values := metadata.ValueFromIncomingContext(ctx, rpctypes.TokenFieldNameGRPC)
	if len(values) == 0 {
		values = metadata.ValueFromIncomingContext(ctx, rpctypes.TokenFieldNameSwagger)
	}
	switch {
	case len(values) > 0:
		token := strings.TrimPrefix(values[0], "Bearer ")
		if token == "" || len(token) > tokenBytesMax {
			token = invalidToken
		}
		return &consensusv1.Credentials{Token: []byte(token)}
	case commonName != nil:
		return &consensusv1.Credentials{CommonName: commonName}
	}
	return nil
}

// CommonName returns the common name of a connection's verified client certificate, which may be empty,
// or nil if there is none. It names a user only on connections of clients, with --client-cert-auth.
func CommonName(info credentials.AuthInfo) []byte {
	if secured, ok := info.(credentials.TLSInfo); ok && len(secured.State.VerifiedChains) > 0 {
		return []byte(secured.State.VerifiedChains[0][0].Subject.CommonName)
	}
	return nil
}

// InternalCredentials returns the credentials of a call that Holdfast makes on its own behalf. Never use them for
// a client's request.
func InternalCredentials() *consensusv1.Credentials { return &consensusv1.Credentials{Internal: true} }

// AuthVersion grows with every change of users, roles or the auth setting: it is twice the auth revision, plus 1
// while auth is enabled. It is 0 if unknown.
type AuthVersion uint64

// Enabled reports whether auth is enabled in this version.
func (v AuthVersion) Enabled() bool { return v&1 == 1 }
