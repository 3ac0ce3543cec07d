// Command holdfast runs all four services in one process as a replacement for etcd. It accepts
// etcd's flags and environment variables, and three instances form a cluster.
//
// The command only wires the services together. They are the same code as in the split system,
// connected by in-process bindings of the same contracts: function calls replace requests to the
// peer URL. Each process feeds its own watch-hub with its own applied changes over an in-memory
// bus. All traffic between members uses the peer URLs and needs no other port.
package main
