//go:build unix && !linux && !darwin

package vfs

import "errors"

// Exchange returns an error, because this system cannot swap two paths atomically.
func Exchange(a, _ string) error { return pathError("exchange", a, errors.ErrUnsupported) }
