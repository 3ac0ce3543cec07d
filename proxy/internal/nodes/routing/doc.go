// Package routing decides where a call goes and what happens after each attempt. It is pure: it reads
// no clock and opens no connection.
//
// A write is retried only when it is certain that it was not proposed. Linearizable calls go to the
// leader of the highest reported term, and serializable reads never go to a learner. The caller builds
// a Table from each cluster.State, routes by it, and calls Next after each attempt.
package routing
