package realnode

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

const (
	// DNS is the address of CoreDNS on each node.
	DNS          = "10.96.0.10"
	serviceRange = "10.96.0.0/16"
	maxNodes     = 3
)

func nodeIP(number int) string   { return fmt.Sprint("10.200.0.", number) }
func podRange(number int) string { return fmt.Sprintf("10.244.%d.0/24", number) }

// connect plugs the node into the cluster's bridge. The node gets no default route.
func (n *Node) connect(t *testing.T) {
	t.Helper()
	_, err := output(n.cluster.network.command(t.Context(), "ip", "link", "add", n.Name, "up", "master", "br0",
		"type", "veth", "peer", "name", "eth0", "netns", n.machine.pid))
	must(t, err)
	n.Run(t, fmt.Sprintf(`ip address add %s/24 dev eth0
		ip address add %s/32 dev lo scope host
		ip link set eth0 up
		ip route add %s dev eth0`, n.IP, DNS, serviceRange))
	for other := 1; other <= maxNodes; other++ {
		if other != n.number {
			n.Run(t, fmt.Sprintf("ip route add %s via %s", podRange(other), nodeIP(other)))
		}
	}
}

// InNetwork calls open in the node's network namespace. Sockets that it opens without starting a goroutine belong to
// the node, and can then be used anywhere.
func (n *Node) InNetwork(open func() error) error {
	machine := n.machine
	if machine == nil {
		return fmt.Errorf("%s is down", n.Name)
	}
	namespace, err := os.Open("/proc/" + machine.pid + "/ns/net")
	if err != nil {
		return err
	}
	defer namespace.Close()
	result := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so that no other goroutine gets this thread
		err := unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET)
		if err == nil {
			err = open()
		}
		result <- err
	}()
	return <-result
}

// DialContext connects from the node to the IP address and port of a node, pod or Service.
func (n *Node) DialContext(ctx context.Context, network, address string) (conn net.Conn, err error) {
	// A name would be resolved outside the node.
	if _, err := netip.ParseAddrPort(address); err != nil {
		return nil, err
	}
	err = n.InNetwork(func() error {
		conn, err = new(net.Dialer).DialContext(ctx, network, address)
		return err
	})
	return conn, err
}
