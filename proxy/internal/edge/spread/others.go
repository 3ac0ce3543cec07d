package spread

import (
	"context"
	"errors"
	"time"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

const (
	askTimeout = 2 * timing.T
	// silenceTimeout is the age of its last announcement at which a proxy no longer has a share.
	silenceTimeout = 3 * timing.T
)

// others returns the stream counts of the other healthy proxies that spread streams, by kind and run ID.
// It asks the leader, so that no stream moves while a client could not open it again.
func (s *Spreader) others(ctx context.Context) (map[string]map[uint64]int, error) {
	state, _ := s.config.Cluster.State()
	if state.Leader == 0 {
		return nil, errors.New("there is no leader")
	}
	conn, err := s.config.Cluster.Pool().Get(state.Member(state.Leader).Address)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, s.duration(askTimeout))
	defer cancel()
	description, err := statusv1.NewNodeClient(conn).Describe(ctx, &statusv1.DescribeRequest{})
	if err != nil {
		return nil, err
	}
	counts := map[string]map[uint64]int{Watch: {}, KeepAlive: {}}
	for _, registration := range description.GetServices() {
		other := registration.GetAnnouncement()
		silent := time.Duration(registration.GetAgeMs())*time.Millisecond >= s.duration(silenceTimeout)
		unhealthy := other.GetDraining() || other.GetHealth().GetProblem() != ""
		if registration.GetEnded() || silent || unhealthy || other.GetRun() == s.config.Run {
			continue
		}
		for kind := range counts {
			if n, spreads := other.GetHealth().GetMovableStreams()[kind]; spreads {
				counts[kind][other.GetRun()] = int(n)
			}
		}
	}
	return counts, nil
}
