// Package auth tests authentication and authorization: the result of every RPC for every kind of
// caller against etcd, etcd's security advisories, and the guarantees in
// consensus-node/internal/state/auth/DESIGN.md. The tests that wait for expiries and restarts run in
// simulated time, unless they also search exported traces.
package auth
