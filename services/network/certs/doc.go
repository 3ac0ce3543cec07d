// Package certs loads TLS credentials from files and reloads them when the files change.
//
// A Store holds the certificates, CA bundle and revocation list of one role, and builds server and
// client configurations from them. Watched is the mechanism behind it, and serves other credential
// files too.
//
// Reloading needs no goroutine and nothing to close: using a value rereads its files if they were
// last read more than a second ago. A change therefore applies to every use that starts two seconds
// after it. Files are compared by content, so it does not matter whether they are overwritten,
// renamed, or replaced through a symbolic link as in a Kubernetes volume. A file that is missing,
// half-written or otherwise invalid leaves the previous value in force and causes one warning. While
// a revocation list is in that state, every handshake fails. With Config.Peers, a new certificate
// that the peers would refuse is invalid too. It is tried again at each check, so it takes effect once
// its CA is in the bundle.
package certs
