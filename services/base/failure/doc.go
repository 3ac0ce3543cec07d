// Package failure classifies Holdfast's errors and maps them to gRPC errors and exit codes.
//
// Within a service, any error that a caller acts on has a Kind. Create such an error with New or
// Wrap, and inspect it with KindOf or Is. At the API boundary a single table maps kinds to the
// errors that etcd clients know (package rpctypes), with the same codes and messages.
//
// Internal error text never reaches a client. A Kind that maps to an etcd error is sent with etcd's
// message only. An error without a kind is logged and sent as Unknown "internal error".
//
// ExitCode maps an error to a process exit code.
package failure
