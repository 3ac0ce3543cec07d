//go:build !linux

package clock

// Slacken does nothing, because timer slack is specific to Linux.
func Slacken() {}
