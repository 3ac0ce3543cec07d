//go:build !linux

package saturation

// OfAllowed gives no times: only Linux is asked.
func OfAllowed() Times { return Times{} }
