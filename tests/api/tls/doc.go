// Package tls tests transport security on real processes: mutual TLS on every hop, etcd's rules for
// accepting a caller, reloading of credentials, and moving a running cluster to TLS. Where Holdfast
// follows etcd, the same test runs on etcd.
package tls
