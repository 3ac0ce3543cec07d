//go:build !linux

package impair

import (
	"context"
	"errors"
	"net"
)

var errLinux = errors.New("this fault needs Linux")

func launch(string, []string) error { return errLinux }

func (*Disk) supervise(conn *net.UnixConn) { _ = conn.Close() }

// LosePackets needs Linux.
func LosePackets(context.Context, float64, []int, []int) error { return errLinux }

// MountVolume needs Linux.
func MountVolume(context.Context, string) (*Volume, error) { return nil, errLinux }

// Writes needs Linux.
func (*Volume) Writes() (Writes, error) { return Writes{}, errLinux }

// Sync needs Linux.
func (*Volume) Sync() error { return errLinux }

// Close needs Linux.
func (*Volume) Close() error { return errLinux }
