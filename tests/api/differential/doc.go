// Package differential sends the same requests to Holdfast and to etcd, and compares every field of
// every response and the code and text of every error.
//
// A Generator derives requests from a seed: valid, invalid, at the limits, or with unusual
// encodings. Occasionally both systems restart with their data. Requests are sent sequentially over
// plain gRPC connections, so that no client library retries or rewrites them and both systems see
// the same history. MustDiffer lists each expected difference with its reason; these are normalized
// or avoided, and everything else is compared.
//
// Both systems must be fresh, so that their revisions agree, and must have no other writers.
package differential
