// Package nocopy converts between strings and byte slices without copying. The result shares its memory with the
// argument.
package nocopy

import "unsafe"

// String returns b as a string without copying it. b must not be modified afterwards.
func String(b []byte) string {
	return unsafe.String(unsafe.SliceData(b), len(b)) //nolint:gosec // the caller must not modify b
}

// Bytes returns s as a byte slice without copying it. The result must not be modified.
func Bytes(s string) []byte {
	return unsafe.Slice(unsafe.StringData(s), len(s)) //nolint:gosec // the caller must not modify the result
}
