package main

import (
	"context"
	"fmt"
	"net"
	"os"
)

// notifySystemd tells systemd that the process is ready, if a unit of Type=notify started it; etcd's own unit is one. See sd_notify(3).
func notifySystemd(ctx context.Context) error {
	socket := os.Getenv("NOTIFY_SOCKET") // one that begins with @ is abstract, which net knows
	if socket == "" {
		return nil
	}
	conn, err := new(net.Dialer).DialContext(ctx, "unixgram", socket)
	if err != nil {
		return fmt.Errorf("notify systemd of readiness: %w", err)
	}
	defer func() { _ = conn.Close() }()
	if _, err := conn.Write([]byte("READY=1")); err != nil {
		return fmt.Errorf("notify systemd of readiness: %w", err)
	}
	return nil
}
