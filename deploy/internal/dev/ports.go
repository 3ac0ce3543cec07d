package dev

import (
	"context"
	"fmt"
	"io"
	"net"
	"strconv"
	"time"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

const (
	loopback = "127.0.0.1"
	// The first member prefers these ports, and each further member those that are portStep higher.
	clientPortDefault, consolePortDefault, portStep = 2379, 2400, 100

	portMax = 65535
)

func address(ip string, port int) string { return net.JoinHostPort(ip, strconv.Itoa(port)) }

func httpURL(ip string, port int) string { return "http://" + address(ip, port) }

// ports hands out ports that no other dev cluster takes, even while a member is down.
type ports struct {
	ip     string
	spare  []int
	claims map[int]io.Closer // they stay open until the process exits
}

// claim reports whether port is free, and if so keeps other dev clusters off it. The lock is the UDP
// port of the same number, which the kernel releases with the process.
func (p *ports) claim(ctx context.Context, port int) bool {
	lock, err := net.ListenPacket("udp", address(loopback, port)) //nolint:noctx // binding does not block
	if err != nil {
		return false
	}
	if !p.isFree(ctx, port) {
		_ = lock.Close()
		return false
	}
	if p.claims == nil {
		p.claims = map[int]io.Closer{}
	}
	p.claims[port] = lock
	return true
}

// await claims a port that the user has chosen. The cluster of the previous command may still be stopping.
func (p *ports) await(ctx context.Context, port int) error {
	const interval = 20 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, timing.Model{}.Of(2*timing.T))
	defer cancel()
	for !p.claim(ctx, port) {
		if clock.Pause(ctx, interval) != nil {
			return fmt.Errorf("port %d is in use, or this user may not listen on it: choose another --port", port)
		}
	}
	return nil
}

// fill replaces each port that is 0 with a free one.
func (p *ports) fill(ctx context.Context, ports ...*int) error {
	for _, port := range ports {
		for *port == 0 {
			if len(p.spare) == 0 {
				plan, err := runner.FreePorts(ctx, p.ip)
				if err != nil {
					return fmt.Errorf("find free ports: %w", err)
				}
				for _, process := range plan {
					p.spare = append(p.spare, process.Metrics, max(process.Client, process.Peer))
				}
			}
			if p.claims[p.spare[0]] == nil {
				*port = p.spare[0]
			}
			p.spare = p.spare[1:]
		}
	}
	return nil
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
