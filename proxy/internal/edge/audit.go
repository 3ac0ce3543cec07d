package edge

import (
	"context"
	"path"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/watch"
	"github.com/holdfastdb/holdfast/services/audit"
	"github.com/holdfastdb/holdfast/services/methods"
)

// audited runs a unary call and logs it.
func (e *Edge) audited(ctx context.Context, m methods.Method, x *Request, do answering) error {
	entry := audit.Call{Method: m, Request: x.Data, User: e.userBefore(ctx, m)}
	if entry.Err = e.call(ctx, x, do); entry.Err == nil {
		entry.Response, entry.Revision = x.Data, x.revision
		if entry.User == "" { // the first lookup may have timed out during an election
			entry.User = e.userBefore(ctx, m)
		}
	}
	e.audit(ctx, &entry)
	return entry.Err
}

// userBefore returns the user of a call that the audit log covers. It must be known before the call,
// which may delete the user or outlast the token.
func (e *Edge) userBefore(ctx context.Context, m methods.Method) string {
	if !e.config.Audit.Covers(m) || m.ID == consensusv1.Method_METHOD_AUTHENTICATE { // clients send their old token with a login
		return ""
	}
	return e.config.Rights.User(ctx, credentialsOf(ctx, connectionOf(ctx)))
}

// audit completes an entry with the client of ctx and logs it, if the audit log covers it.
func (e *Edge) audit(ctx context.Context, entry *audit.Call) {
	log := e.config.Audit
	if log == nil || !log.Covers(entry.Method) && !audit.Denied(entry.Err) {
		return
	}
	entry.Certificate, entry.Client = e.originOf(ctx)
	if entry.User != "" || entry.Err == nil || log.Covers(entry.Method) || status.Code(entry.Err) == codes.Unauthenticated {
		log.Call(*entry)
		return
	}
	later := *entry
	e.config.Rights.WithUser(ctx, credentialsOf(ctx, connectionOf(ctx)), func(user string) {
		later.User = user
		log.Call(later)
	})
}

// AuditWatch logs a watch that was refused or canceled for lack of permission. It does not block.
func (e *Edge) AuditWatch(ctx context.Context, denial watch.Denial) {
	if e.config.Audit == nil {
		return
	}
	request, _ := proto.Marshal(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{ // encoding byte fields cannot fail
		CreateRequest: &pb.WatchCreateRequest{Key: []byte(denial.Key), RangeEnd: []byte(denial.End)},
	}})
	e.AuditRefusal(ctx, "Watch", request, denial.Err)
}

// AuditRefusal logs err if it denies access to the named method, whose permitted calls are not logged.
// request may be nil.
func (e *Edge) AuditRefusal(ctx context.Context, name string, request []byte, err error) {
	if !audit.Denied(err) {
		return
	}
	method := methods.Method{Name: name, Access: methods.ByRequest}
	for m := range methods.All() {
		if m.Name == name {
			method = m
		}
	}
	e.audit(ctx, &audit.Call{Method: method, Request: request, Err: err})
}

// auditOwnMethod is AuditRefusal for the gRPC call of ctx, which is one of Holdfast's own services.
func (e *Edge) auditOwnMethod(ctx context.Context, err error) {
	name, _ := grpc.Method(ctx)
	e.AuditRefusal(ctx, path.Base(name), nil, err)
}

// auditUnread logs a call whose request was too large to be received.
func (e *Edge) auditUnread(ctx context.Context, m *methods.Method, err error) {
	if status.Code(err) == codes.ResourceExhausted {
		e.audit(ctx, &audit.Call{Method: *m, User: e.userBefore(ctx, *m), Err: err})
	}
}
