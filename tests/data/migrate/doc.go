// Package migrate runs "holdfast migrate run", "status", "cutover" and "abort" between a real etcd and
// Holdfast, with failures of each process and at each step of the cutover. It tests "holdfast standby" in
// the same way, mostly in simulated time.
//
// -etcd=PATH runs the suite with another release of etcd as the source.
package migrate
