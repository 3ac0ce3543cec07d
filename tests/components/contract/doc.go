// Package contract tests that the contracts between services behave the same over both bindings:
// gRPC, and direct in-process calls, where a node may also accept unbatched calls. One suite per
// contract (Consensus, Hub, Keeper) runs over each binding against the real services, wired as in a
// standalone process.
//
// Each service's own tests cover behaviour beyond its contract.
package contract
