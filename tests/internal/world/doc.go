// Package world simulates the machines of a cluster, and the network between them, inside one
// testing/synctest bubble. The programs that run in it are the real ones: only services/base/host is
// replaced. Package sim creates a world for a test, and DESIGN.md has the reasons and the limits.
//
// A [Machine] has a name, an IP address, a wall clock and a disk. A [Process] is one run of a program
// on a machine, and consists of the goroutine that runs the program and all that it starts. The
// test itself is a process on the machine with the empty name.
//
// All machines share 127.0.0.1, as real test processes do, so a test can use the same addresses
// in both runtimes. Package relay adds link faults through [World.Forward].
//
// All methods are safe for concurrent use within the bubble.
package world
