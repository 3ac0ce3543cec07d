package connect

import (
	"context"
	"errors"
	"syscall"

	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/config"
)

// NothingListens reports whether the hosts of all endpoints refuse a connection. It is false if there is no endpoint,
// or if one is only silent until ctx ends.
func NothingListens(ctx context.Context, endpoints []string) bool {
	for _, endpoint := range endpoints {
		socket, err := config.ParseSocket(config.DialAddress(endpoint))
		if err != nil {
			return false
		}
		conn, err := host.Current().Dial(ctx, socket.Network, socket.Address)
		if err == nil {
			_ = conn.Close() // nothing was written
		}
		if !errors.Is(err, syscall.ECONNREFUSED) && !errors.Is(err, syscall.ENOENT) {
			return false
		}
	}
	return len(endpoints) > 0
}
