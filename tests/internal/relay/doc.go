// Package relay injects network faults between the processes of a cluster. Each process listens on
// its real address and advertises that of a relay. The relay identifies the process at the other
// end of each connection, so that a single link can be cut, even in one direction only.
//
// A link carries everything that one process sends to another, regardless of which opened the
// connection. A Held link forwards nothing and closes nothing, like a network that drops all
// packets: data is delayed, and arrives after the link is restored if both ends are still
// connected. A Refused link closes its existing connections, and new ones immediately.
//
// Holding one direction is harder to detect than dropping its packets. Dropped packets include TCP's
// acknowledgements, so the other direction soon stalls too. Here it continues, and a process that
// still hears its peer may notice the fault only when the connection times out.
//
// A Fault instead affects the connections that one side dials, and can also delay, limit or misdirect them.
//
// The relay does not interpret the traffic. It identifies child processes of the current process by
// their --name flag; all other connections come from "".
package relay
