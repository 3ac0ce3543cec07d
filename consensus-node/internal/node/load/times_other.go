//go:build !linux

package load

// OfAllowed returns zero, because only Linux is supported.
func OfAllowed() Times { return Times{} }
