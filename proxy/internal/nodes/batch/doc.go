// Package batch multiplexes calls over one stream. It batches them using credit-based flow control
// (see services/network/flowcontrol) and matches the responses, which may arrive in any order, to their callers.
//
// Every call that Stream.Go accepts completes exactly once unless it is cancelled or withdrawn:
// with its response, with ErrNotSent if it never left this process, or with ErrLost if the stream
// broke after it was sent and the outcome is unknown. The package is independent of the call types
// and the protocol; a Binding converts batches to protocol messages.
//
// Waiter.Done must not block, because one goroutine delivers all responses of a stream.
package batch
