package app

import (
	"math"
	"time"

	"github.com/spf13/pflag"
)

// keepaliveConfig holds etcd's flags for the pings on client connections.
type keepaliveConfig struct{ minTime, interval, timeout time.Duration }

func (k *keepaliveConfig) declare(f *pflag.FlagSet) {
	const minTime, interval, timeout = 5 * time.Second, 2 * time.Hour, 20 * time.Second
	f.DurationVar(&k.minTime, "grpc-keepalive-min-time", minTime, "Minimum interval between a client's pings. A client without TLS that pings more often is disconnected.")
	f.DurationVar(&k.interval, "grpc-keepalive-interval", interval, "Idle time after which the server pings a client (0: never).")
	f.DurationVar(&k.timeout, "grpc-keepalive-timeout", timeout, "Time to wait for the reply to a ping before closing the connection (0: no pings).")
}

// pingInterval returns the interval for grpcserver.Config, where 0 would select the default.
func (k keepaliveConfig) pingInterval() time.Duration {
	if k != (keepaliveConfig{}) && (k.interval <= 0 || k.timeout <= 0) {
		return math.MaxInt64
	}
	return k.interval
}
