package read

import "context"

// Copies is the memory of a caller that copies its responses, such as the JSON gateway.
//
// To rule out a deadlock, a call waits for Copies first and for the memory of its response second. So a call that
// has a response already must give up that response's place in its queue before it waits here.
type Copies interface {
	// Reserve sets the caller's reservation to what it needs for a response of the given size. It waits only if
	// there is no reservation yet, and first calls beforeWait, which may be nil. An error fails the call.
	Reserve(ctx context.Context, responseBytes int, beforeWait func()) error
}

type copiesKey struct{}

// WithCopies returns a context whose calls reserve copies, which may be nil.
func WithCopies(ctx context.Context, copies Copies) context.Context {
	return context.WithValue(ctx, copiesKey{}, copies)
}

// CopiesOf returns the Copies of a call, or nil.
func CopiesOf(ctx context.Context) Copies {
	copies, _ := ctx.Value(copiesKey{}).(Copies)
	return copies
}
