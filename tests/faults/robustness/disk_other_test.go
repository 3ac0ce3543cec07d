//go:build !linux

package robustness

import "testing"

type disk struct{ of string }

func mountDisk(t *testing.T, _ string) *disk {
	t.Helper()
	skipFault(t, "full-disk", "only Linux has a tmpfs")
	return nil
}

func (d *disk) fill(*testing.T) {}
func (d *disk) free(*testing.T) {}
