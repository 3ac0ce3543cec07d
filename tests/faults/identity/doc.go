// Package identity tests that processes know each other by their IDs: members move and change their
// names, other clusters answer at stale addresses, and resolvers and clocks misbehave. All tests run in
// simulated time. consensus-node/internal/peers/DESIGN.md has the rules.
package identity
