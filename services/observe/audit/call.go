package audit

import (
	"errors"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/services/api"
)

// Call is a finished call of a client.
type Call struct {
	// User is the authenticated user, Certificate the common name of the verified client certificate,
	// and Client the client's address. Each may be empty.
	User, Certificate, Client string
	Method                    api.Method
	// Request and Response are encoded. Either may be missing. The Log does not retain them.
	Request, Response []byte
	// Unread is set if the request was refused before it was decoded, for example for its size.
	Unread   bool
	Revision int64
	// Err is the error that the client got.
	Err error
}

// Covers reports whether successful calls of the method can be logged: those that may write, and
// administrative ones. Denied calls are logged for every method.
func (l *Log) Covers(m api.Method) bool {
	return l != nil && (m.Writes || m.MayWrite || administrative(m))
}

// administrative reports whether a method needs privileges or belongs to the Auth service.
func administrative(m api.Method) bool {
	return !m.Polled && (m.Access == api.RootOnly || strings.HasSuffix(m.Service, ".Auth"))
}

// Denied reports whether err refuses a call because of the caller's identity or permissions.
func Denied(err error) bool {
	code := status.Code(err)
	return code == codes.PermissionDenied || code == codes.Unauthenticated ||
		code == codes.FailedPrecondition && errors.Is(err, rpctypes.ErrGRPCUserNotFound) || // a certificate can name any user
		code == codes.InvalidArgument && (errors.Is(err, rpctypes.ErrGRPCUserEmpty) || errors.Is(err, rpctypes.ErrGRPCAuthOldRevision))
}

// Call logs a call, unless it was a permitted read or a write that changed nothing.
func (l *Log) Call(c Call) {
	denied := Denied(c.Err)
	if l == nil || !denied && !l.Covers(c.Method) {
		return
	}
	entry := &line{
		Client: c.Client, Method: c.Method.Name, Revision: c.Revision, Outcome: outcome(c.Err),
		brief: denied || c.Method.Access == api.Public,
	}
	if c.Unread {
		entry.Outcome = refused
	} else if changes := entry.describe(c); !changes && !denied {
		return
	}
	entry.User, entry.Certificate = entry.cut(c.User), entry.cut(c.Certificate)
	if c.Err != nil {
		entry.Error = entry.cut(status.Convert(c.Err).Message())
	}
	l.add(entry)
}

// Expiry logs the expiry of a lease and the deletion of its keys. revision is that of the deletion,
// or 0. err is nil if the lease is known to be revoked, and otherwise says why the outcome is unknown.
func (l *Log) Expiry(lease int64, keys [][]byte, revision int64, err error) {
	if l == nil {
		return
	}
	entry := &line{Method: "LeaseExpire", Details: map[string]any{"ID": id(uint64(lease))}, Revision: revision, Outcome: done}
	if err != nil {
		entry.Outcome, entry.Error = unknown, status.Convert(err).Message()
	}
	for _, k := range keys {
		entry.addKey("delete", k, nil, 0)
	}
	l.add(entry)
}

// outcome returns the logged outcome of a call. A failure is "refused" only if the error proves that nothing
// was changed, and "unknown" otherwise.
func outcome(err error) string {
	switch status.Code(err) {
	case codes.OK:
		return done
	case codes.InvalidArgument, codes.OutOfRange, codes.NotFound, codes.AlreadyExists, codes.FailedPrecondition,
		codes.ResourceExhausted, codes.PermissionDenied, codes.Unauthenticated, codes.Unimplemented:
		return refused
	default:
		return unknown
	}
}
