package bus

import (
	"context"
	"math/rand/v2"
	"net"
	"time"

	"github.com/holdfastdb/holdfast/services/base/host"
)

// dialer connects to NATS from a host. Like the dialer of nats.go, it tries the addresses of a name in
// random order, which spreads the clients over the servers.
type dialer struct{ from *host.Host }

// Dial implements nats.CustomDialer. The lookup does not count towards connectWithin.
func (d dialer) Dial(network, address string) (conn net.Conn, err error) {
	name, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	ips, err := d.from.LookUp(context.Background(), name)
	for _, i := range rand.Perm(len(ips)) {
		target := net.JoinHostPort(ips[i].Unmap().String(), port)
		if conn, err = d.from.DialWithin(context.Background(), connectWithin/time.Duration(len(ips)), network, target); err == nil {
			break
		}
	}
	return conn, err
}
