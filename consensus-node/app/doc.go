// Package app configures a consensus node and wires up its internal packages.
//
// [Main] runs a node as its own process. A program that embeds one takes the same steps:
// [Config.Finish] validates the flags, [Join] determines the member's identity, [Open] opens the
// data directory and builds the node, [Node.Register] and [Node.RegisterAdmin] put its services on the
// caller's servers, [Node.Parts] run it, and [Node.Close] releases the data directory.
package app
