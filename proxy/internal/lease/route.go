package lease

import (
	"context"
	"sync/atomic"
	"time"

	leasev1 "github.com/holdfastdb/holdfast/proto/holdfast/lease/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/batch"
)

const (
	// silenceMax is how long an instance with outstanding responses may stay silent. An instance
	// responds within half a second, if only to request a retry, or within a second if it queries
	// the consensus tier. Without this limit, a network that drops packets would take 13 s to break
	// the stream.
	silenceMax = 1500 * time.Millisecond
	// directlyEvery is the interval between direct probes of an instance that is reached through a
	// relay.
	directlyEvery = time.Second
)

// route reaches one lease-service instance, either directly or relayed through another instance. Each time
// its stream ends, it tries the next of these paths.
type route struct {
	*keepHolder
	instances *Instances
	to        instance
	// tried counts the routes tried since the direct one last worked. through is the first hop of
	// the latest route.
	tried   atomic.Uint32
	through atomic.Pointer[instance]
}

func newRoute(instances *Instances, to instance) *route {
	w := &route{instances: instances, to: to}
	w.through.Store(&to)
	w.keepHolder = batch.NewHolder(w.open)
	return w
}

func (w *route) open() (*keepStream, error) {
	firsts := []instance{w.to}
	for _, one := range w.instances.topology.Table().View.GetInstances() {
		// An instance in this process has the same connectivity as the proxy, so it is useless as a
		// relay. Compare names, because its address may change.
		if other := instanceOf(one); other != w.to && other.name != w.instances.own {
			firsts = append(firsts, other)
		}
	}
	first := firsts[int(w.tried.Add(1)-1)%len(firsts)]
	w.through.Store(&first)
	stream, err := w.instances.open(first, w.to)
	if err == nil && first != w.to {
		go w.returns(stream)
	}
	return stream, err
}

// returns closes a relayed stream as soon as the direct route works again.
func (w *route) returns(stream *keepStream) {
	for {
		select {
		case <-time.After(directlyEvery):
		case <-stream.Done():
			return
		}
		ctx, cancel := context.WithTimeout(context.Background(), silenceMax)
		client, err := w.instances.client(w.to)
		if err == nil {
			_, err = client.Remaining(ctx, &leasev1.RemainingRequest{})
		}
		cancel()
		if err == nil {
			w.tried.Store(0)
			stream.Close()
			return
		}
	}
}

// remaining requests a lease's remaining TTL over the route that keepalives use. On failure it
// closes the stream, so that both move to the next route.
func (w *route) remaining(ctx context.Context, lease int64) (*leasev1.RemainingResponse, error) {
	stream, err := w.Stream()
	if err != nil {
		return nil, err
	}
	first := *w.through.Load()
	client, err := w.instances.client(first)
	if err != nil {
		return nil, err
	}
	ask := client.Remaining
	if first != w.to {
		ask = client.PassRemaining
	}
	bounded, cancel := context.WithTimeout(ctx, silenceMax)
	defer cancel()
	answer, err := ask(bounded, &leasev1.RemainingRequest{Leases: []int64{lease}, Instance: w.to.name})
	if err != nil && ctx.Err() == nil {
		stream.Close()
	}
	return answer, err
}
