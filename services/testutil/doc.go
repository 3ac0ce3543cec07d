// Package testutil gives tests their seeds, runs them in simulated time, and finds the goroutines that they leak.
package testutil
