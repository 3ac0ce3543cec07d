package edge

import (
	"context"
	"path"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/watch"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/observe/audit"
)

// audited runs a unary call and logs it.
func (e *Edge) audited(ctx context.Context, m api.Method, x *Request, serve serving) error {
	entry := audit.Call{Method: m, Request: x.Data, User: e.userBefore(ctx, m)}
	if entry.Err = serve(ctx, x, e.identify(ctx, &x.call)); entry.Err == nil {
		entry.Response, entry.Revision = x.reply.Data, x.reply.Revision
	}
	e.audit(ctx, &entry)
	return entry.Err
}

// userBefore returns the user of a call that the audit log covers. It must be known before the call,
// which may delete the user or outlast the token.
func (e *Edge) userBefore(ctx context.Context, m api.Method) string {
	if !e.config.Audit.Covers(m) || m.ID == consensusv1.Method_METHOD_AUTHENTICATE { // clients send their old token with a login
		return ""
	}
	return e.config.Rights.User(ctx, credentialsOf(ctx, connectionOf(ctx)))
}

// audit completes an entry with the client of ctx and logs it, if the audit log covers it. It may wait for a
// node to name the user of a new token.
func (e *Edge) audit(ctx context.Context, entry *audit.Call) {
	log, denied := e.config.Audit, audit.Denied(entry.Err)
	if log == nil || !log.Covers(entry.Method) && !denied {
		return
	}
	switch credentials := credentialsOf(ctx, connectionOf(ctx)); {
	case entry.User != "", entry.Method.ID == consensusv1.Method_METHOD_AUTHENTICATE:
	case status.Code(entry.Err) == codes.Unauthenticated: // no node knows the token
		entry.User = e.config.Rights.KnownUser(ctx, credentials)
	case entry.Err == nil, entry.Unread, denied: // userBefore was not called, or timed out during an election
		entry.User = e.config.Rights.User(ctx, credentials)
	}
	log.Call(e.withOrigin(ctx, *entry))
}

// withOrigin adds the address and the verified certificate of the client of ctx, even if that names no user.
func (e *Edge) withOrigin(ctx context.Context, entry audit.Call) audit.Call {
	_, entry.Client = originOf(ctx, e.config.Forwarders)
	if client, ok := peer.FromContext(ctx); ok {
		entry.Certificate = string(api.CommonName(client.AuthInfo))
	}
	return entry
}

// AuditWatch logs a watch that was refused or canceled for lack of permission. It does not block.
func (e *Edge) AuditWatch(ctx context.Context, denial watch.Denial) {
	if e.config.Audit == nil {
		return
	}
	request, _ := proto.Marshal(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{ // encoding byte fields cannot fail
		CreateRequest: &pb.WatchCreateRequest{Key: []byte(denial.Key), RangeEnd: []byte(denial.End)},
	}})
	entry := e.withOrigin(ctx, audit.Call{Method: methodNamed("Watch"), Request: request, Err: denial.Err})
	e.config.Rights.WithUser(ctx, credentialsOf(ctx, connectionOf(ctx)), func(user string) { // the stream's own check has remembered the user
		entry.User = user
		e.config.Audit.Call(entry)
	})
}

// AuditRefusal logs that err refused a call of the named method, without its request. It ignores a nil
// error, and one that denies no access to a method that changes nothing.
func (e *Edge) AuditRefusal(ctx context.Context, name string, err error) {
	if err != nil && e.config.Audit != nil {
		e.audit(ctx, &audit.Call{Method: methodNamed(name), Unread: true, Err: err})
	}
}

// methodNamed returns a row of the method table, or for any other name a method that changes nothing.
func methodNamed(name string) api.Method {
	for m := range api.Methods() {
		if m.Name == name {
			return m
		}
	}
	return api.Method{Name: name, Access: api.ByRequest}
}

// auditOwnMethod is AuditRefusal for the gRPC call of ctx, which is one of Holdfast's own services.
func (e *Edge) auditOwnMethod(ctx context.Context, err error) {
	name, _ := grpc.Method(ctx)
	e.AuditRefusal(ctx, path.Base(name), err)
}

// auditingUnread returns decode, which now logs a request that is too large or malformed.
func (e *Edge) auditingUnread(ctx context.Context, name string, decode func(any) error) func(any) error {
	return func(request any) error {
		err := decode(request)
		if code := status.Code(err); code == codes.ResourceExhausted || code == codes.Internal {
			e.AuditRefusal(ctx, name, err)
		}
		return err
	}
}
