// Package routing decides where a call goes and what happens after each attempt. It is pure: it reads
// no clock and opens no connection.
//
// A Table is a service's view of the cluster. Table.Rank lists the members that may serve a call, best first.
// rank.go has the rules for the calls of clients, and services.go those for the calls that services make for
// themselves. The proxy sends a call to the first candidate, sends a read to the next one too after that
// candidate's hedge delay, and calls Next after each attempt. A write is retried only when it is certain that it
// was not proposed.
package routing
