package failure

import (
	"cmp"
	"context"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// internalText is the message that clients receive for an internal error.
const internalText = "internal error"

// toGRPC implements Edge.Map and also reports whether err is internal and therefore hidden.
func toGRPC(err error) (internal bool, out error) {
	if err == nil {
		return false, nil
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e.toGRPC()
	}
	if st, ok := statusOf(err); ok {
		return false, st.Err()
	}
	for _, ended := range []error{context.DeadlineExceeded, context.Canceled} {
		if errors.Is(err, ended) {
			return false, status.FromContextError(ended).Err() // without any text wrapped around it
		}
	}
	return true, status.Error(codes.Unknown, internalText)
}

func (e *Error) toGRPC() (internal bool, out error) {
	if e.Kind >= kinds {
		return true, status.Error(codes.Unknown, internalText)
	}
	switch r := table[e.Kind]; {
	case r.etcd != nil:
		return false, r.etcd
	case e.Kind == Canceled:
		return false, status.FromContextError(context.Canceled).Err()
	case e.Kind == DeadlineExceeded:
		return false, status.FromContextError(context.DeadlineExceeded).Err()
	case r.code != codes.OK:
		return false, status.Error(r.code, cmp.Or(e.Text, r.name))
	}
	return true, status.Error(codes.Unknown, internalText)
}

// statusOf returns the gRPC status in err's chain, without the internal text wrapped around it.
func statusOf(err error) (*status.Status, bool) {
	type statusError interface {
		error
		GRPCStatus() *status.Status
	}
	s, ok := errors.AsType[statusError](err)
	if !ok || s.GRPCStatus() == nil {
		return nil, false
	}
	return s.GRPCStatus(), true
}

// kindOfStatus maps a gRPC status back to a kind, so that a service can act on another service's
// error. etcd errors are matched by their unique messages, and other statuses by code.
func kindOfStatus(err error) (Kind, bool) {
	st, ok := statusOf(err)
	if !ok {
		return Internal, false
	}
	for k := range kinds {
		if etcd := table[k].etcd; etcd != nil && status.Convert(etcd).Message() == st.Message() {
			return k, true
		}
	}
	for k := range kinds {
		if table[k].etcd == nil && table[k].code == st.Code() {
			return k, true
		}
	}
	return Internal, true
}
