package server

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/lease-service/internal/assignment"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

const (
	unreachableProblem = "proxies cannot reach this lease-service"
	unreachableRemedy  = "it owns no leases while another instance is reachable; check its advertised peer URL and the firewall"
)

// errOtherProcess rejects a request for another instance, which advertises an address that leads here.
// That instance may be of another cluster, so not even "not found" or the membership may be returned.
var errOtherProcess = status.Error(codes.FailedPrecondition, "lease-service: another process answers at this address")

// errOtherInstance is errOtherProcess if even the name differs, which a restart does not explain. Its
// code makes the proxy dial again.
var errOtherInstance = status.Error(codes.Unimplemented, "lease-service: another instance answers at this address")

// path is how a request reached the instance.
type path uint8

const (
	inProcess path = iota
	dialled
	forwarded
)

// pathOf returns the path of a call to the Keeper service.
func pathOf(ctx context.Context) path {
	if p, ok := peer.FromContext(ctx); ok && p.Addr != nil && p.Addr.Network() == "direct" {
		return inProcess
	}
	return dialled
}

// admit checks that a request that arrived by now is meant for this process, and records its path.
func (s *Service) admit(now time.Duration, via path, incarnation uint64) error {
	if incarnation != 0 && incarnation != s.cfg.Instance.GetIncarnation() {
		return errOtherProcess
	}
	s.inbound.record(now, via, s.cfg.Nodes.Timing())
	return nil
}

// inbound tracks whether proxies can dial the instance. It has its own lock, because heartbeats must not
// wait for that of the Service.
type inbound struct {
	log     *slog.Logger
	address func() string

	mu    sync.Mutex
	reach assignment.Reach
	// reported is set while the last log line says that the instance is unreachable.
	reported bool
}

func (i *inbound) record(now time.Duration, via path, model timing.Model) {
	if via == inProcess {
		return // no evidence about the address
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if via == forwarded {
		i.reach.Forwarded(now, model)
	} else {
		i.reach.Direct()
	}
}

// check reports whether the instance is reachable at now, and logs a change.
func (i *inbound) check(now time.Duration) (reachable bool) {
	i.mu.Lock()
	reachable = i.reach.Reachable(now)
	changed := reachable == i.reported
	i.reported = !reachable
	i.mu.Unlock()
	switch {
	case changed && reachable:
		i.log.Info("this lease-service is reachable again", "address", i.address())
	case changed:
		i.log.Warn(unreachableProblem+": "+unreachableRemedy, "address", i.address())
	}
	return reachable
}
