// Package authorize identifies the caller of each call and checks its permission, and serves the calls of
// etcd's Auth service that need more than a read. See ../../state/auth/DESIGN.md.
package authorize

import (
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/auth"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/api"
)

// Checker checks the credentials and permissions of calls against the applied state that it is given. It is
// safe for concurrent use.
type Checker struct {
	Tokens Tokens
}

// Identity is a caller whose credentials were verified. It is zero while auth is off.
type Identity struct {
	caller auth.Caller
	state  *auth.View
	// byToken is set if the credentials were a token, or the session that replaces a token during a stream.
	byToken bool
}

// Sign records the caller in a command, for apply to check again. It does nothing while auth is off.
func (id Identity) Sign(command *journalv1.Command) {
	if id.state != nil {
		command.User, command.AuthRevision = id.caller.Name, id.state.Revision()
	}
}

// Lasting returns the credentials to use for the rest of a stream, given those of the call that was checked.
// A token is replaced with a session (a user name and an auth revision), which does not expire.
func (id Identity) Lasting(checked *consensusv1.Credentials) *consensusv1.Credentials {
	if !id.byToken {
		return checked
	}
	since, _ := id.state.Since(id.caller.Name)
	return &consensusv1.Credentials{Session: &consensusv1.Session{User: id.caller.Name, Revision: since}}
}

// CheckLocal is Check for a state that may be out of date. It also fails, with ErrGRPCNoLeader, if the
// caller knows of a later auth change. After any error the caller should catch up and use Check.
func (c Checker) CheckLocal(state *apply.View, call *consensusv1.Call) (Identity, error) {
	known := api.AuthVersion(call.GetMinAuthVersion())
	if state != nil && known.Enabled() && state.Auth.Version() < known && !call.GetCredentials().GetInternal() {
		return Identity{}, rpctypes.ErrGRPCNoLeader
	}
	return c.Check(state, call)
}

// Check returns the caller's identity if it may make the call, and etcd's error otherwise. state is nil
// once the node has stopped. While auth is off it does not allocate.
func (c Checker) Check(state *apply.View, call *consensusv1.Call) (Identity, error) {
	switch {
	case state == nil:
		return Identity{}, rpctypes.ErrGRPCStopped
	case !state.Auth.Enabled(), call.GetMethod() == consensusv1.Method_METHOD_AUTHENTICATE: // clients send their old token with it
		return Identity{}, nil
	}
	id, err := c.identify(state, call.GetCredentials())
	if err != nil {
		return Identity{}, err
	}
	return id, permit(id.caller, state, call)
}

// identify verifies credentials. As in etcd, an invalid token does not fall back to the certificate.
func (c Checker) identify(applied *apply.View, credentials *consensusv1.Credentials) (id Identity, err error) {
	state := applied.Auth
	id.state = state
	switch session := credentials.GetSession(); {
	case credentials.GetInternal():
		id.caller = auth.Unrestricted()
	case session != nil:
		if since, exists := state.Since(session.GetUser()); !exists || since > session.GetRevision() {
			return id, rpctypes.ErrGRPCInvalidAuthToken
		}
		id.caller, id.byToken = state.Caller(session.GetUser()), true
		if token := credentials.GetToken(); len(token) > 0 && c.Tokens.Simple != nil {
			_, _ = c.Tokens.Simple.verify(state, token) // extends the token; the session outlives an expired one
		}
	case len(credentials.GetToken()) > 0:
		id.caller, err = c.Tokens.verify(applied, credentials.GetToken())
		id.byToken = true
	case credentials.GetCommonName() != nil:
		id.caller = state.Caller(validName(credentials.GetCommonName()))
	}
	return id, err
}

// User returns the name of the user that credentials stand for, or "" if auth is off or they are invalid.
func (c Checker) User(state *apply.View, credentials *consensusv1.Credentials) string {
	if state == nil || !state.Auth.Enabled() {
		return ""
	}
	if id, err := c.identify(state, credentials); err == nil {
		return id.caller.Name
	}
	return ""
}

// Authorization returns the response to an AUTHORIZE call that has passed Check on the same state.
func (c Checker) Authorization(state *apply.View, call *consensusv1.Call) (*consensusv1.Authorization, error) {
	response := &consensusv1.Authorization{}
	readable := api.AllKeys()
	if state.Auth.Enabled() {
		id, err := c.identify(state, call.GetCredentials())
		if err != nil {
			return nil, err
		}
		response.Credentials, response.User = id.Lasting(call.GetCredentials()), id.caller.Name
		readable, _ = id.caller.Readable() // Check has reported the error, if it matters
	}
	if call.GetChecked() == consensusv1.Method_METHOD_UNSPECIFIED {
		for _, r := range readable {
			response.Readable = append(response.Readable, &consensusv1.KeyRange{Key: []byte(r.Key), RangeEnd: []byte(r.End)})
		}
	}
	return response, nil
}
