package cluster

import (
	"errors"
	"fmt"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
)

// Conn is a connection to a node or service, over the network or within the process.
type Conn interface {
	grpc.ClientConnInterface
	Close() error
}

var errClosed = errors.New("cluster: connection pool is closed")

// Pool keeps one connection per address. It is safe for concurrent use.
type Pool struct {
	dial func(address string) (Conn, error)

	mu    sync.Mutex
	conns map[string]Conn // nil after Close
}

// NewPool returns an empty Pool. dial must not wait for the other side, like grpc.NewClient.
func NewPool(dial func(address string) (Conn, error)) *Pool {
	return &Pool{dial: dial, conns: map[string]Conn{}}
}

// Get returns the connection to an address, opening it if necessary. The Pool owns the connection.
func (p *Pool) Get(address string) (grpc.ClientConnInterface, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.conns == nil {
		return nil, errClosed
	}
	if conn, ok := p.conns[address]; ok {
		return conn, nil
	}
	conn, err := p.dial(address)
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", address, err)
	}
	p.conns[address] = conn
	return conn, nil
}

// Close closes every connection. Get fails afterwards.
func (p *Pool) Close() {
	p.mu.Lock()
	conns := p.conns
	p.conns = nil
	p.mu.Unlock()
	for _, conn := range conns {
		_ = conn.Close() // the pool is shutting down, so the error has no use
	}
}

// evict closes the connections that unwanted selects. connecting is true for a network connection
// that is not established. unwanted runs under the lock, so it cannot race with Get.
func (p *Pool) evict(unwanted func(address string, connecting bool) bool) {
	var evicted []Conn
	p.mu.Lock()
	for address, conn := range p.conns {
		network, ok := conn.(networkConn)
		if unwanted(address, ok && network.GetState() != connectivity.Ready) {
			delete(p.conns, address)
			evicted = append(evicted, conn)
		}
	}
	p.mu.Unlock()
	for _, conn := range evicted {
		_ = conn.Close() // its streams fail, and their owners handle that
	}
}
