// Package traffic runs the traffic and the validators of etcd's robustness suite on a running, empty
// cluster. The traffic ends when the standard input does. tests/external/upstream/kills starts the cluster and
// injects the faults.
package traffic

import (
	"context"
	"errors"
	"flag"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/tests/v3/framework/e2e"
	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"
)

var (
	endpointsFlag = flag.String("endpoints", "", "the client URLs, separated by commas")
	trafficFlag   = flag.String("traffic", "", "Put, Leases or Kubernetes")
)

var kinds = map[string]traffic.Traffic{
	"Put": traffic.EtcdPut, "Leases": traffic.EtcdPutDeleteLease, "Kubernetes": traffic.Kubernetes,
}

const checkerTimeout = 3 * time.Minute

func TestTraffic(t *testing.T) {
	require.Contains(t, kinds, *trafficFlag)
	kind, logger := kinds[*trafficFlag], zaptest.NewLogger(t)
	endpoints := strings.Split(*endpointsFlag, ",")
	cluster := &e2e.EtcdProcessCluster{}
	for _, url := range endpoints {
		cluster.Procs = append(cluster.Procs, member{url: url})
	}
	clients := client.NewSet(identity.NewIDProvider(), time.Now())
	watchers := client.NewSet(clients.IdentityProvider(), clients.BaseTime())
	history := record(t, endpoints)

	lastRevision, watched := make(chan int64, 1), make(chan error, 1)
	go func() {
		watched <- client.CollectClusterWatchEvents(t.Context(), client.CollectClusterWatchEventsParam{
			Lg: logger, Endpoints: endpoints, MaxRevisionChan: lastRevision, ClientSet: watchers,
		})
	}()
	faults := make(chan report.FailpointInjection, 1)
	go func() {
		io.Copy(io.Discard, os.Stdin)
		faults <- report.FailpointInjection{End: time.Since(clients.BaseTime())}
	}()
	// Each write that times out on a busy machine multiplies the checker's work.
	traffic.RequestTimeout = time.Second
	load := traffic.KeyValueMedium
	load.MinimalQPS = 0 // the caller waits for a number of writes before each fault instead
	profile := traffic.Profile{KeyValue: &load, Watch: &traffic.WatchDefault, Compaction: &traffic.CompactionDefault}
	reports := traffic.SimulateTraffic(t.Context(), t, logger, cluster, profile, compacting{kind, history}, faults, clients)
	last := report.OperationsMaxRevision(reports)
	lastRevision <- last
	require.NoError(t, <-watched)
	require.Eventually(t, func() bool { return history.revision() >= last }, time.Minute, 10*time.Millisecond)
	require.NoError(t, client.CheckEndOfTestHashKV(t.Context(), cluster))

	// The first client only checks that the store is empty, which the validators require.
	onlyWatches := append(watchers.Reports(), reports[0])
	reports = slices.Concat(watchers.Reports(), reports)
	config := validate.Config{ExpectRevisionUnique: kind.ExpectUniqueRevision()}
	persisted := history.requests(reports)
	result := validate.ValidateAndReturnVisualize(logger, config, reports, persisted, checkerTimeout)
	require.NoError(t, result.Error()) // a timeout of the checker is an error too
	require.Equal(t, validate.Success, result.Watch.Status)
	require.Equal(t, validate.Success, result.Serializable.Status)

	t.Log("control: the watches must fail without one event")
	dropEvent(t, onlyWatches)
	result = validate.ValidateAndReturnVisualize(zap.NewNop(), config, onlyWatches, persisted, checkerTimeout)
	require.ErrorContains(t, result.Error(), "broke Reliable")
}

// dropEvent removes an event that is neither the first nor the last of its watch.
func dropEvent(t *testing.T, reports []report.ClientReport) {
	for _, r := range reports {
		for _, watch := range r.Watch {
			var full []int
			for i, response := range watch.Responses {
				if len(response.Events) > 0 {
					full = append(full, i)
				}
			}
			if len(full) >= 3 {
				response := &watch.Responses[full[len(full)/2]]
				response.Events = response.Events[1:]
				return
			}
		}
	}
	t.Fatal("no watch got three responses with events")
}

// member is an endpoint in the form that etcd's functions take. They call no other method.
type member struct {
	e2e.EtcdProcess
	url string
}

func (m member) EndpointsGRPC() []string { return []string{m.url} }

// compacting is traffic whose compactions never overtake the history, which must be complete.
type compacting struct {
	traffic.Traffic
	history *history
}

func (c compacting) RunCompactLoop(ctx context.Context, kv *client.RecordingClient, p traffic.RunCompactLoopParam) {
	var revision int64
	answered := true
	for range time.Tick(p.Period) {
		// A watch does not show compactions, so the validators would assume that a single failed one had no
		// effect. They make no assumption about one that is repeated.
		if answered {
			select {
			case <-p.Finish:
				return
			default:
				revision = c.history.revision()
			}
		}
		_, err := kv.Compact(ctx, revision)
		answered = err == nil || errors.Is(err, rpctypes.ErrCompacted)
	}
}
