package failure

import (
	"cmp"
	"context"
	"errors"
	"strings"
)

// Error is an error with a Kind.
type Error struct {
	// Kind classifies the error and determines what clients receive.
	Kind Kind
	// Text describes the failure for the log and may be empty. A few kinds also send it to clients;
	// see Kind.
	Text string
	// Cause is the underlying error, or nil. It is never sent to clients.
	Cause error
}

// New returns an error of the given kind. text may be empty if the kind is descriptive enough.
func New(kind Kind, text string) *Error { return &Error{Kind: kind, Text: text} }

// Wrap returns an error of the given kind that wraps cause, which errors.Is and errors.As can find.
func Wrap(kind Kind, text string, cause error) *Error {
	return &Error{Kind: kind, Text: text, Cause: cause}
}

// Error returns the text, or the kind's name if there is none, followed by the cause.
func (e *Error) Error() string {
	text := cmp.Or(e.Text, e.Kind.String())
	if e.Cause != nil {
		text += ": " + strings.TrimPrefix(e.Cause.Error(), text+": ") // the cause may start with the same words
	}
	return text
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Cause }

// Is makes errors.Is(err, failure.New(kind, "")) match any error of that kind.
func (e *Error) Is(target error) bool {
	t, ok := target.(*Error)
	return ok && t.Text == "" && t.Cause == nil && t.Kind == e.Kind
}

// KindOf returns the kind of the outermost Error in err's chain. For a gRPC status from another
// service, it returns the kind that maps to that status, and for a context error, Canceled or
// DeadlineExceeded. It returns Internal for anything else, including nil.
func KindOf(err error) Kind {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Kind
	}
	if kind, ok := kindOfStatus(err); ok {
		return kind
	}
	switch {
	case errors.Is(err, context.Canceled):
		return Canceled
	case errors.Is(err, context.DeadlineExceeded):
		return DeadlineExceeded
	}
	return Internal
}

// Is reports whether err is non-nil and of the given kind.
func Is(err error, kind Kind) bool { return err != nil && KindOf(err) == kind }

// FromWait converts the context error of a request that was waiting for consensus to the error that
// etcd returns in that case: "etcdserver: request timed out" (Unavailable) for a deadline and
// "etcdserver: request canceled" for a cancellation. It returns other errors unchanged.
func FromWait(err error) error {
	switch {
	case errors.Is(err, context.Canceled):
		return Wrap(RequestCanceled, "while waiting for consensus", err)
	case errors.Is(err, context.DeadlineExceeded):
		return Wrap(Timeout, "while waiting for consensus", err)
	}
	return err
}
