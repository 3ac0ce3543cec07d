package app

import (
	"net"

	"google.golang.org/grpc"
)

// Client returns the connection to the proxy's own API within this process.
func (p *Proxy) Client() grpc.ClientConnInterface { return p.local }

// Addresses returns the bound client addresses.
func (p *Proxy) Addresses() []net.Addr { return p.server.Addresses() }
