// Package grpcserver serves gRPC and plain HTTP on one port, as etcd clients expect.
//
// The first bytes of a connection select the server: the HTTP/2 preface goes to the gRPC server,
// and anything else to an HTTP/1 server. gRPC never passes through net/http, whose HTTP/2 server
// starved watch streams in etcd (etcd issue 15402). Clients that connect and send nothing cost little
// and do not block others: idle connections stay open until their slots are needed.
//
// A listener may return *tls.Conn values, whose handshakes share those limits. Over TLS, one HTTP/2
// connection can carry both gRPC and plain HTTP, as load balancers require; package h2split gives
// each stream to its server. In plaintext, HTTP/2 is always gRPC, as in etcd.
//
// No port is bound before Listen, which reports a port in use as a one-line error. Connections
// cannot exhaust the process's file descriptors. Stop allows a short grace period, limited by its
// context, and then closes all connections, because watch streams never end by themselves.
//
// Register all services before calling Serve.
package grpcserver
