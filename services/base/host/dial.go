package host

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	// lookupPatience is how long a caller waits for a lookup if the name has an earlier answer.
	lookupPatience = 100 * time.Millisecond
	// fallbackDelay is the head start of each address of a name over the next one, as in package net.
	fallbackDelay = 300 * time.Millisecond
	// namesMax limits the names that are remembered.
	namesMax = 1024
)

// names remembers the last answer for each host name.
type names struct {
	mu      sync.Mutex
	answers map[string][]netip.Addr
}

func (n *names) last(name string) []netip.Addr {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.answers[name]
}

func (n *names) remember(name string, ips []netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.answers == nil || len(n.answers) >= namesMax {
		n.answers = map[string][]netip.Addr{}
	}
	n.answers[name] = ips
}

// LookUp returns the addresses of a host name. It always asks the resolver, but returns the previous
// answer if the resolver is slow or fails. A query continues after ctx has ended, so callers with short
// timeouts get its answer at a later attempt. The caller must not modify the result.
func (h *Host) LookUp(ctx context.Context, name string) ([]netip.Addr, error) {
	if ip, err := netip.ParseAddr(name); err == nil {
		return []netip.Addr{ip}, nil
	}
	var impatient <-chan time.Time
	earlier, done := h.names.last(name), make(chan struct{})
	if earlier != nil {
		impatient = time.After(lookupPatience)
	}
	var ips []netip.Addr
	var err error
	go func() {
		defer close(done)
		ips, err = h.Resolver.LookupNetIP(context.WithoutCancel(ctx), "ip", name) // the resolver has its own timeouts
		if failure, ok := errors.AsType[*net.DNSError](err); err == nil || ok && failure.IsNotFound {
			h.names.remember(name, ips)
		} else if earlier != nil {
			ips, err = earlier, nil
		}
	}()
	select {
	case <-done:
		return ips, err
	case <-impatient:
		return earlier, nil
	case <-ctx.Done():
		return nil, &net.DNSError{UnwrapErr: ctx.Err(), Err: "no answer yet", Name: name, IsTimeout: true}
	}
}

// DialWithin is like Dial, and gives up after timeout. That does not include the time to look up the name.
func (h *Host) DialWithin(ctx context.Context, timeout time.Duration, network, address string) (net.Conn, error) {
	addresses := []string{address}
	if name, port, err := net.SplitHostPort(address); err == nil && network == "tcp" && name != "" {
		ips, err := h.LookUp(ctx, name)
		if err != nil {
			return nil, &net.OpError{Op: "dial", Net: network, Err: err}
		}
		addresses = nil
		for _, ip := range ips {
			addresses = append(addresses, net.JoinHostPort(ip.Unmap().String(), port))
		}
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if len(addresses) == 1 {
		return h.Dial(ctx, network, addresses[0])
	}
	return h.dialAny(ctx, network, slices.Compact(addresses))
}

// dialAny returns the first connection to one of the addresses, or the first error if none succeeds. Each
// attempt begins when another has failed, or after fallbackDelay.
func (h *Host) dialAny(ctx context.Context, network string, addresses []string) (_ net.Conn, first error) {
	type attempt struct {
		conn net.Conn
		err  error
	}
	results, returned := make(chan attempt), make(chan struct{})
	defer close(returned)
	for pending := 0; pending > 0 || len(addresses) > 0; {
		var next <-chan time.Time
		if len(addresses) > 0 {
			go func(address string) {
				conn, err := h.Dial(ctx, network, address)
				select {
				case results <- attempt{conn, err}:
				case <-returned:
					if err == nil {
						_ = conn.Close() // nothing was written
					}
				}
			}(addresses[0])
			addresses, pending, next = addresses[1:], pending+1, time.After(fallbackDelay)
		}
		select {
		case result := <-results:
			if result.err == nil {
				return result.conn, nil
			}
			pending, first = pending-1, cmp.Or(first, result.err)
		case <-next:
		}
	}
	return nil, first
}
