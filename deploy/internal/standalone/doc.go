// Package standalone runs all four services in one process. It is the body of the holdfast command
// and of an embedded member.
//
// The package only wires the services together. They are the same code as in the split system,
// connected by in-process bindings of the same contracts: function calls replace requests to the
// peer URL. Each process feeds its own watch-hub with its own applied changes over an in-memory
// bus. All traffic between members uses the peer URLs and needs no other port.
package standalone
