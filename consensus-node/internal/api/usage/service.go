// Package usage serves the node's part of `holdfast top`: it relays the load reports of proxies, and
// measures storage by key prefix.
package usage

import (
	"cmp"
	"context"
	"maps"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

const (
	// reportLifetime is how long a proxy's report is kept. It is long enough to bridge a few lost reports.
	reportLifetime = 7 * timing.T
	// reportBytesMax limits the reports of all proxies together, which must fit into one response.
	reportBytesMax = 32 << 20
	depthDefault   = 2
	depthMax       = 16
)

// Service implements statusv1.NodeUsageServer.
type Service struct {
	statusv1.UnimplementedNodeUsageServer
	backend *backend.Backend
	// measuring admits one scan at a time.
	measuring *semaphore.Weighted

	mu      sync.Mutex
	reports map[proxy]report
	// detailsAsked is when a caller last asked for details.
	detailsAsked time.Time
}

type proxy struct {
	name string
	run  uint64
}

// report is a proxy's last load report. It is kept encoded, because concurrent callers must not share one
// decoded message.
type report struct {
	encoded  []byte
	received time.Time
}

// New returns a Service.
func New(b *backend.Backend) *Service {
	return &Service{backend: b, measuring: semaphore.NewWeighted(1), reports: map[proxy]report{}}
}

// Exchange stores the caller's report, if it has one, and returns the others if it asks for them.
func (s *Service) Exchange(_ context.Context, request *statusv1.ExchangeRequest) (*statusv1.ExchangeResponse, error) {
	encoded, err := request.MarshalVT()
	if err != nil {
		return nil, err
	}
	caller, now, bytes := proxy{request.GetProxy(), request.GetRun()}, time.Now(), len(encoded)
	var others [][]byte
	lifetime := s.backend.Limits.Timing.Of(reportLifetime)
	s.mu.Lock()
	maps.DeleteFunc(s.reports, func(_ proxy, r report) bool { return now.Sub(r.received) > lifetime })
	for sender, r := range s.reports {
		if sender != caller {
			others, bytes = append(others, r.encoded), bytes+len(r.encoded)
		}
	}
	if request.GetReport() != nil && bytes <= reportBytesMax {
		s.reports[caller] = report{encoded, now}
	}
	if request.GetDetails() {
		s.detailsAsked = now
	}
	response := &statusv1.ExchangeResponse{DetailsWanted: now.Sub(s.detailsAsked) <= lifetime}
	s.mu.Unlock()

	if !request.GetFetch() {
		return response, nil
	}
	for _, encoded := range others {
		other := &statusv1.ExchangeRequest{}
		if err := other.UnmarshalVT(encoded); err != nil {
			return nil, err
		}
		response.Others = append(response.Others, other)
	}
	return response, nil
}

// Measure scans the index of a read snapshot, so it takes no lock that writes need.
func (s *Service) Measure(ctx context.Context, request *statusv1.StorageRequest) (*statusv1.StorageResponse, error) {
	if request.GetDepth() > depthMax {
		return nil, status.Errorf(codes.InvalidArgument, "holdfast: the depth is %d: it must be at most %d", request.GetDepth(), depthMax)
	}
	if err := s.measuring.Acquire(ctx, 1); err != nil {
		return nil, status.FromContextError(err).Err()
	}
	defer s.measuring.Release(1)
	view, err := s.backend.Node.Current()
	if err != nil {
		return nil, s.backend.MapError(ctx, "Measure", err)
	}
	defer view.Release()
	response, err := measure(ctx, view.KV, view.Values, string(request.GetPrefix()), int(cmp.Or(request.GetDepth(), depthDefault)))
	return response, s.backend.MapError(ctx, "Measure", err)
}
