package usage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/cluster"
)

const (
	// reportInterval is the pause between two reports to the leader.
	reportInterval = 2 * time.Second
	// A proxy that has nothing but idle watches asks in every idleIntervals-th interval whether details are wanted.
	idleIntervals = 5
)

// Server implements statusv1.UsageServer.
type Server struct {
	statusv1.UnimplementedUsageServer
	// Recorder is nil if this proxy records nothing.
	Recorder *Recorder
	Watches  Watches
	Cluster  *cluster.Client
	// Name and RunID identify the proxy.
	Name  string
	RunID uint64
	// Permit returns an error unless the caller may see the statistics of the whole cluster.
	Permit func(context.Context) error
}

// Run sends the proxy's report to the leader until ctx ends. An idle proxy sends no report, and
// details are sent only while a console shows them.
func (s *Server) Run(ctx context.Context) {
	for n, details := 0, false; s.Recorder != nil && clock.Pause(ctx, clock.Next(reportInterval)) == nil; n++ {
		if own := s.own(details); own.GetReport() != nil || n%idleIntervals == 0 && s.Watches.HasWatchStreams() {
			response, _ := s.exchange(ctx, own) // the next report replaces a lost one
			details = response.GetDetailsWanted()
		}
	}
}

// own returns the proxy's request to the leader, without a report if there is nothing to report.
func (s *Server) own(details bool) *statusv1.ExchangeRequest {
	own := &statusv1.ExchangeRequest{Proxy: s.Name, Run: s.RunID}
	if s.Recorder == nil {
		return own
	}
	report, idle := s.Recorder.Report(time.Now(), s.Name)
	if details {
		report.Watches = groupWatches(s.Watches, s.Recorder.depth)
	} else {
		for _, period := range report.GetPeriods() {
			period.Methods = nil
		}
	}
	if !idle || len(report.GetWatches()) > 0 {
		own.Report = report
	}
	return own
}

func (s *Server) exchange(ctx context.Context, request *statusv1.ExchangeRequest) (*statusv1.ExchangeResponse, error) {
	state, _ := s.Cluster.State()
	if state.Leader == 0 {
		return nil, errors.New("there is no leader")
	}
	conn, err := s.Cluster.Pool().Get(state.Member(state.Leader).Address)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, state.Timing.Of(2*timing.T))
	defer cancel()
	return statusv1.NewNodeUsageClient(conn).Exchange(ctx, request)
}

// Load merges the proxy's own report with those that the leader has.
func (s *Server) Load(ctx context.Context, request *statusv1.LoadRequest) (*statusv1.LoadResponse, error) {
	if err := s.Permit(ctx); err != nil {
		return nil, err
	}
	response := &statusv1.LoadResponse{}
	exchanged, err := s.exchange(ctx, &statusv1.ExchangeRequest{Proxy: s.Name, Run: s.RunID, Fetch: true, Details: request.GetDetails()})
	if err != nil {
		response.Incomplete = fmt.Sprintf("the reports of other proxies are not available from the leader: %v", cluster.Cause(err))
	}
	var reports []*statusv1.LoadReport
	for _, proxy := range append(exchanged.GetOthers(), s.own(request.GetDetails())) {
		if proxy.GetReport() != nil {
			reports, response.Proxies = append(reports, proxy.GetReport()), append(response.Proxies, proxy.GetProxy())
		}
	}
	slices.Sort(response.Proxies)
	response.Load = merge(reports)
	return response, nil
}

// Storage asks the nearest member that answers.
func (s *Server) Storage(ctx context.Context, request *statusv1.StorageRequest) (*statusv1.StorageResponse, error) {
	if err := s.Permit(ctx); err != nil {
		return nil, err
	}
	state, _ := s.Cluster.State()
	problem := errors.New("none is reachable")
	for _, member := range state.Members {
		conn, err := s.Cluster.Pool().Get(member.Address)
		if err != nil || member.Err != nil {
			continue
		}
		response, err := statusv1.NewNodeUsageClient(conn).Measure(ctx, request)
		if err == nil || ctx.Err() != nil || status.Code(err) == codes.InvalidArgument {
			return response, err
		}
		problem = cluster.Cause(err)
	}
	return nil, status.Errorf(codes.Unavailable, "holdfast: no member could measure the storage: %v", problem)
}
