package request

import (
	"context"

	"google.golang.org/grpc/peer"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/observe/audit"
)

// Audit prepares the audit log's line for a call on the admin port, which no proxy sees. Call Audit before
// the call runs, and finish afterwards. answer may be nil. unread is audit.Call.Unread.
func (d *Dispatcher) Audit(ctx context.Context, call *consensusv1.Call, unread bool) (finish func(answer *consensusv1.Answer, err error)) {
	if d.backend.Audit == nil {
		return func(*consensusv1.Answer, error) {}
	}
	entry := audit.Call{Method: api.MethodByID(call.GetMethod()), Request: call.GetRequest(), Unread: unread}
	credentials := call.GetCredentials()
	if call.GetMethod() == consensusv1.Method_METHOD_AUTHENTICATE { // clients send their old token with it
		credentials = nil
	}
	if client, ok := peer.FromContext(ctx); ok {
		entry.Client, entry.Certificate = client.Addr.String(), string(api.CommonName(client.AuthInfo))
	}
	covered := d.backend.Audit.Covers(entry.Method)
	if covered { // the call may delete its user
		entry.User = d.userOf(ctx, credentials)
	}
	return func(answer *consensusv1.Answer, err error) {
		if entry.User == "" && (covered || audit.Denied(err)) { // auth may have been enabled since
			entry.User = d.userOf(ctx, credentials)
		}
		entry.Response, entry.Revision, entry.Err = answer.GetResponse(), answer.GetRevision(), err
		d.backend.Audit.Call(entry)
	}
}

// userTimeout limits how long a lookup for the audit log may delay a call.
const userTimeout = timing.T

// userOf returns the user that credentials stand for. It catches up first if it can, because the leader
// serves a forwarded call with an auth state that this member may not have applied yet.
func (d *Dispatcher) userOf(ctx context.Context, credentials *consensusv1.Credentials) string {
	if credentials != nil && d.backend.CanCatchUp() && !d.backend.RedirectsReads() {
		bounded, cancel := d.backend.Within(context.WithoutCancel(ctx), userTimeout)
		defer cancel()
		_ = d.backend.Node.Readable(bounded) // after a failure the member's own state is the best one
	}
	return d.checker.User(d.backend.Node.State(), credentials)
}
