package host

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/testutil"
)

// slowResolver gives the same answer for every name.
type slowResolver struct {
	Resolver
	mu    sync.Mutex
	delay time.Duration
	ips   []netip.Addr
	err   error
}

func (r *slowResolver) set(delay time.Duration, err error, ips ...string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.delay, r.err, r.ips = delay, err, nil
	for _, ip := range ips {
		r.ips = append(r.ips, netip.MustParseAddr(ip))
	}
}

func (r *slowResolver) LookupNetIP(context.Context, string, string) ([]netip.Addr, error) {
	r.mu.Lock()
	delay, ips, err := r.delay, r.ips, r.err
	r.mu.Unlock()
	time.Sleep(delay)
	return ips, err
}

func TestLookUpOutlastsASlowOrDeadResolver(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		resolver := &slowResolver{}
		h := &Host{Resolver: resolver}
		lookUp := func() string {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			defer time.Sleep(time.Minute) // the query ends
			ips, err := h.LookUp(ctx, "name")
			if err != nil {
				return err.Error()
			}
			return ips[0].String()
		}
		resolver.set(5*time.Second, nil, "127.0.0.1")
		require.Equal(t, "lookup name: no answer yet", lookUp())
		resolver.set(5*time.Second, nil, "127.0.0.2")
		require.Equal(t, "127.0.0.1", lookUp(), "the first query has continued")
		resolver.set(0, &net.DNSError{Err: "refused"})
		require.Equal(t, "127.0.0.2", lookUp())
		resolver.set(0, nil, "127.0.0.3")
		require.Equal(t, "127.0.0.3", lookUp(), "a prompt answer is never older than the call")
		resolver.set(0, &net.DNSError{Name: "name", Err: "no such host", IsNotFound: true})
		require.Equal(t, "lookup name: no such host", lookUp())
	})
}

func TestDialWithinTriesEveryAddress(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		resolver := &slowResolver{}
		h := &Host{Resolver: resolver, Dial: func(ctx context.Context, _, address string) (net.Conn, error) {
			switch address {
			case "127.0.0.1:1":
				return nil, syscall.ECONNREFUSED
			case "127.0.0.2:1":
				<-ctx.Done()
				return nil, ctx.Err()
			}
			conn, _ := net.Pipe()
			return conn, nil
		}}
		resolver.set(5*time.Second, nil, "127.0.0.1", "127.0.0.2", "127.0.0.3")
		began := time.Now()
		conn, err := h.DialWithin(t.Context(), time.Second, "tcp", "name:1")
		require.NoError(t, err)
		require.NoError(t, conn.Close())
		require.Equal(t, 5*time.Second+fallbackDelay, time.Since(began))

		resolver.set(0, nil, "127.0.0.1", "127.0.0.2")
		_, err = h.DialWithin(t.Context(), time.Second, "tcp", "name:1")
		require.ErrorIs(t, err, syscall.ECONNREFUSED)
	})
}
