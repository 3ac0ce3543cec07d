//go:build !linux

package clock

// Slacken does nothing: timer slack is Linux's.
func Slacken() {}
