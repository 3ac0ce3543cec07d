package dev

import (
	"context"
	"fmt"
	"io"
	"net"
	"strconv"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/services/host"
)

const (
	loopback = "127.0.0.1"
	// The first member prefers these ports, and each further member those that are portStep higher.
	clientPortDefault, consolePortDefault, portStep = 2379, 2400, 100
)

func address(ip string, port int) string { return net.JoinHostPort(ip, strconv.Itoa(port)) }

func httpURL(ip string, port int) string { return "http://" + address(ip, port) }

// ports hands out ports that no other dev cluster takes, even while a member is down.
type ports struct {
	ip    string
	spare []int
	claim io.Closer // set if this cluster may use the default ports; it stays open until the process exits
}

// claimDefaults reports whether port is free, and if so keeps other dev clusters off the default
// ports. The lock is the UDP port of the same number, which the kernel releases with the process.
func (p *ports) claimDefaults(ctx context.Context, port int) bool {
	claim, err := net.ListenPacket("udp", address(loopback, port)) //nolint:noctx // binding does not block
	if err != nil {
		return false
	}
	if !p.isFree(ctx, port) {
		_ = claim.Close()
		return false
	}
	p.claim = claim
	return true
}

// take returns the preferred port if it is free and the defaults are claimed, and otherwise any free port.
func (p *ports) take(ctx context.Context, preferred int) (int, error) {
	if p.claim != nil && preferred != 0 && p.isFree(ctx, preferred) {
		return preferred, nil
	}
	if len(p.spare) == 0 {
		plan, err := runner.FreePorts(ctx, p.ip)
		if err != nil {
			return 0, fmt.Errorf("find free ports: %w", err)
		}
		for _, process := range plan {
			p.spare = append(p.spare, process.Metrics, max(process.Client, process.Peer))
		}
	}
	port := p.spare[0]
	p.spare = p.spare[1:]
	return port, nil
}

// isFree also dials the port, because macOS lets a loopback listener hide one on all interfaces.
func (p *ports) isFree(ctx context.Context, port int) bool {
	l, err := host.Current().Listen(&net.ListenConfig{}, ctx, "tcp", address(p.ip, port))
	if err != nil {
		return false
	}
	_ = l.Close()
	conn, err := host.Current().Dial(ctx, "tcp", address(loopback, port))
	if err == nil {
		_ = conn.Close()
	}
	return err != nil
}
