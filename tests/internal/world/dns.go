package world

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/holdfastdb/holdfast/services/base/clock"
)

// lookupTimeout is how long a lookup takes to fail if no name server answers. It is two attempts of
// 5 s, the defaults of resolv.conf(5).
const lookupTimeout = 10 * time.Second

var loopback = netip.AddrFrom4([4]byte{127, 0, 0, 1})

// dns is the state of the name servers.
type dns struct {
	records map[string]netip.Addr
	delay   time.Duration
}

// SetRecord makes a name resolve to an address. A stale record is one that names another machine's address.
func (w *World) SetRecord(name string, ip netip.Addr) { w.locked(func() { w.dns.records[name] = ip }) }

// SetLookupTime makes each later lookup take d, as it does if the first name server is dead. From 10 s on,
// lookups fail with a timeout, as if all were dead. Addresses and localhost need no lookup.
func (w *World) SetLookupTime(d time.Duration) { w.locked(func() { w.dns.delay = d }) }

// resolver implements host.Resolver.
type resolver struct{ world *World }

// query waits for the name servers, and returns their records.
func (r resolver) query(ctx context.Context, name string) (records map[string]netip.Addr, err error) {
	var delay time.Duration
	r.world.locked(func() { records, delay = maps.Clone(r.world.dns.records), r.world.dns.delay })
	if err := clock.Pause(ctx, min(delay, lookupTimeout)); err != nil || delay >= lookupTimeout {
		return nil, &net.DNSError{UnwrapErr: err, Err: "i/o timeout", Name: name, IsTimeout: true, IsTemporary: true}
	}
	return records, nil
}

func notFound(name string) error {
	return &net.DNSError{Err: "no such host", Name: name, IsNotFound: true}
}

func (r resolver) LookupNetIP(ctx context.Context, _, name string) ([]netip.Addr, error) {
	if ip, err := netip.ParseAddr(name); err == nil {
		return []netip.Addr{ip}, nil
	}
	if name == "localhost" {
		return []netip.Addr{loopback}, nil
	}
	records, err := r.query(ctx, name)
	if err != nil {
		return nil, err
	}
	if ip, ok := records[strings.TrimSuffix(name, ".")]; ok {
		return []netip.Addr{ip}, nil
	}
	return nil, notFound(name)
}

func (r resolver) LookupAddr(ctx context.Context, address string) ([]string, error) {
	records, err := r.query(ctx, address)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(records, func(_ string, ip netip.Addr) bool { return ip.String() != address })
	if len(records) == 0 {
		return nil, notFound(address)
	}
	return slices.Sorted(maps.Keys(records)), nil
}

// LookupSRV finds nothing, because the world has no such records.
func (r resolver) LookupSRV(ctx context.Context, _, _, name string) (string, []*net.SRV, error) {
	if _, err := r.query(ctx, name); err != nil {
		return "", nil, err
	}
	return "", nil, notFound(name)
}
