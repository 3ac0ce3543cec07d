package peerauth

import (
	"context"
	"crypto/subtle"
	"slices"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc"
)

// header is the metadata key of a caller's proofs, which commas separate.
const header = "holdfast-proof"

// accepts reports whether the value of a header has this process's token or one of its secrets.
func (g *Guard) accepts(s *state, value string) bool {
	for proof := range strings.SplitSeq(value, ",") {
		matches := func(own string) bool { return subtle.ConstantTimeCompare([]byte(proof), []byte(own)) == 1 }
		if matches(g.token) || slices.ContainsFunc(s.secretProofs(), matches) {
			return true
		}
	}
	return false
}

// DialOption makes each call on a connection to the endpoints carry this process's proofs. The receiver learns the
// secret, so the endpoints must come from the operator or from the cluster, and never from a caller.
func (g *Guard) DialOption(endpoints ...string) grpc.DialOption {
	if g == nil {
		return grpc.EmptyDialOption{}
	}
	return grpc.WithPerRPCCredentials(&prover{guard: g, endpoints: endpoints})
}

// prover is the credentials.PerRPCCredentials of one connection.
type prover struct {
	guard     *Guard
	endpoints []string
	// members are those that were last known to run there. A connection can outlast the address of its member.
	members atomic.Pointer[[]uint64]
}

// GetRequestMetadata returns the secret, and the tokens of only the member that is called.
func (p *prover) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	var proofs []string
	if secrets := p.guard.state().secretProofs(); len(secrets) > 0 {
		proofs = append(proofs, secrets[0])
	}
	if members := p.guard.members.Load(); members != nil {
		if ids := (*members).At(p.endpoints); len(ids) > 0 {
			p.members.Store(&ids)
		}
		if ids := p.members.Load(); ids != nil {
			proofs = append(proofs, (*members).Tokens(*ids)...)
		}
	}
	if len(proofs) == 0 {
		return map[string]string{}, nil
	}
	return map[string]string{header: strings.Join(proofs, ",")}, nil
}

// RequireTransportSecurity returns false: the scheme of the URL decides.
func (*prover) RequireTransportSecurity() bool { return false }
