// Package wire works on encoded client API messages. It passes messages through without decoding
// them, reads individual fields from encoded requests, and builds watch responses from events that
// many streams share.
//
// The package does not retain or modify its input bytes unless a comment documents a transfer of
// ownership. Callers must treat the contents of a Frame or Events value as read-only once it is
// shared.
package wire
