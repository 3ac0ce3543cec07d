package standalone

import (
	"context"
	"fmt"
	"net"
	"os"
)

// notifySystemd reports readiness to systemd if the process was started by a unit of Type=notify,
// such as etcd's. See sd_notify(3).
func notifySystemd(ctx context.Context) error {
	socket := os.Getenv("NOTIFY_SOCKET") // package net treats a leading @ as an abstract socket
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
