// Package testutil gives tests their seeds and generated values, runs them in simulated time, and finds the
// goroutines that they leak.
package testutil
