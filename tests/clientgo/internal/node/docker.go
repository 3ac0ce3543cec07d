package node

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"strings"
	"sync/atomic"
)

// docker runs Docker's client and returns its output. It ignores the end of ctx, because an interrupted
// command could create something whose ID the caller never learns.
func docker(ctx context.Context, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.CommandContext(context.WithoutCancel(ctx), "docker", args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("docker %s: %w: %s", args[0], err, strings.TrimSpace(stderr.String()))
	}
	return strings.TrimSpace(string(out)), nil
}

// network is an internal Docker network. This host has its first address.
type network struct {
	name      string
	subnet    netip.Prefix
	allocated atomic.Uint32
}

// createNetwork lets Docker choose a free subnet and then requests that subnet, because containers can
// have fixed addresses only in a requested one.
func createNetwork(ctx context.Context) (*network, error) {
	n := &network{name: "holdfast-node-" + strings.ToLower(rand.Text()[:8])}
	if _, err := docker(ctx, "network", "create", "--internal", n.name); err != nil {
		return nil, err
	}
	subnet, err := docker(ctx, "network", "inspect", "--format={{(index .IPAM.Config 0).Subnet}}", n.name)
	if err := errors.Join(err, n.remove(ctx)); err != nil {
		return nil, err
	}
	if n.subnet, err = netip.ParsePrefix(subnet); err != nil {
		return nil, err
	}
	_, err = docker(ctx, "network", "create", "--internal", "--subnet="+subnet, "--gateway="+n.host().String(), n.name)
	return n, err
}

func (n *network) remove(ctx context.Context) error {
	_, err := docker(ctx, "network", "rm", n.name)
	return err
}

func (n *network) host() netip.Addr { return n.subnet.Addr().Next() }

// allocate returns an address that no pod has had. Docker rejects it if the subnet is exhausted.
func (n *network) allocate() netip.Addr {
	address := n.host().As4()
	binary.BigEndian.PutUint32(address[:], binary.BigEndian.Uint32(address[:])+n.allocated.Add(1))
	return netip.AddrFrom4(address)
}
