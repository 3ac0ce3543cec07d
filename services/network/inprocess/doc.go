// Package inprocess is an in-process gRPC transport. The generated code that connects two processes
// over HTTP/2 can use it to connect two components of one process without serialization.
//
// A Conn is both server and client. Pass it to the generated RegisterXServer and NewXClient
// functions:
//
//	conn := direct.New("watch-hub")
//	hubpb.RegisterHubServer(conn, hub)
//	client := hubpb.NewHubClient(conn)
//
// # Behavior shared with gRPC
//
// The client's outgoing metadata arrives as incoming metadata; other context values do not. The
// client's deadline and cancellation reach the handler, and the handler's context is canceled when
// it returns. Headers, trailers, status errors and their details, the peer, io.EOF at the end of a
// stream, CloseSend, and the call options Header, Trailer, Peer and OnFinish behave as in gRPC. A
// handler error that is not a status arrives as Unknown, or as Canceled or DeadlineExceeded if it
// is a context error. Messages that a handler sent before returning can be read before its status.
// A call returns as soon as its context ends, even if the handler keeps running.
//
// # Differences from gRPC
//
//   - A message passed to Send, SendMsg or Invoke, or returned by a unary handler, belongs to the
//     receiver from then on. Only the outermost struct is copied, so both sides share every slice,
//     map and submessage. (gRPC also forbids modifying a sent message, but its receivers get
//     private copies.) If a message is sent to several receivers, the sender and all receivers must
//     treat the shared data as read-only. Marshaling writes a cache in the message, so a message
//     must not be marshaled, for example for a network connection, while a receiver may be copying
//     it. Use a separate outer message for each kind of connection.
//   - Both sides must use the same Go type for a message, or the call fails with codes.Internal.
//   - Message size limits, compression and codecs are ignored. Per-call credentials are rejected
//     with codes.Internal rather than dropped.
//   - Flow control counts messages, not bytes: a sender blocks once bufferMessages are unread in
//     its direction.
//   - There are no interceptors or stats handlers.
//
// # Caller's responsibilities
//
// As with gRPC, a client that opens a stream must read it until an error or cancel its context;
// otherwise the handler keeps running. Close cancels all calls and waits for their handlers.
package inprocess
