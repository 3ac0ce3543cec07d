package compose

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"golang.org/x/sync/errgroup"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

const (
	spreadTimeout = 2 * time.Minute
	// waitingClients is the number of holders with long calls. Each adds two watch streams inside its proxy.
	waitingClients = 5
)

// streamsSpread scales from one proxy to three, and waits until none has more than 1.5 times its share of
// the holders' streams. Long calls on the same connections must survive that.
func (e *engine) streamsSpread(t *testing.T, h *holders) {
	t.Helper()
	first := e.containers(t, "proxy")
	require.Len(t, first, 1)
	finish := startLongCalls(t, h)
	e.scaleProxies(t, 3)
	for begun := time.Now(); ; time.Sleep(time.Second) {
		var watches, keepAlives []int
		total := 0
		for i, proxy := range e.containers(t, "proxy") {
			e.recovered(t, proxy)
			open := e.openStreams(t, proxy)
			watches = append(watches, open["Watch"])
			keepAlives = append(keepAlives, open["LeaseKeepAlive"])
			if proxy == first[0] {
				watches[i] -= 2 * waitingClients
			}
			total += watches[i] + keepAlives[i]
		}
		state := fmt.Sprintf("after %v: watches %v, keepalives %v", time.Since(begun).Round(time.Second), watches, keepAlives)
		if total >= 2*holderCount && slices.Max(slices.Concat(watches, keepAlives)) <= holderCount/2 {
			t.Log(state)
			break
		}
		require.NoError(t, context.Cause(h.ctx))
		require.Less(t, time.Since(begun), spreadTimeout, state)
	}
	finish()
	h.intact(t, "with three proxies")
}

func (e *engine) scaleProxies(t *testing.T, n int) {
	t.Helper()
	e.upAlone(t, "--no-recreate", "--scale", fmt.Sprint("proxy=", n), "proxy")
}

// upAlone starts a service without its dependencies.
func (e *engine) upAlone(t *testing.T, args ...string) {
	t.Helper()
	e.must(t, slices.Concat(e.compose, []string{"up", "--detach", "--no-deps", "--no-build"}, args)...)
}

// openStreams returns the number of a proxy's open calls by method.
func (e *engine) openStreams(t *testing.T, proxy string) map[string]int {
	t.Helper()
	_, page := framework.Get(t, "http://"+e.ip(t, proxy)+":9100/metrics")
	series := regexp.MustCompile(`(?m)^grpc_server_(started|handled)_total.*grpc_method="(\w+)".* (\d+)$`)
	open := map[string]int{}
	for _, match := range series.FindAllStringSubmatch(page, -1) {
		n, err := strconv.Atoi(match[3])
		require.NoError(t, err)
		if match[1] == "handled" {
			n = -n
		}
		open[match[2]] += n
	}
	return open
}

// startLongCalls starts Lock and Campaign calls that wait, and a Snapshot that is read slowly. finish lets
// them complete, and checks that they succeed.
func startLongCalls(t *testing.T, h *holders) (finish func()) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), spreadTimeout+recoverTimeout)
	t.Cleanup(cancel)
	owner := h.clients[0]
	grant := func() clientv3.LeaseID {
		lease, err := owner.Grant(ctx, 600)
		require.NoError(t, err)
		return lease.ID
	}
	held := grant()
	waiting := int64(grant())
	occupy := func(name, value string) []byte {
		_, err := owner.Put(ctx, h.key+name+"/owner", value, clientv3.WithLease(held))
		require.NoError(t, err)
		return []byte(h.key + name)
	}
	var calls errgroup.Group
	for i, client := range h.clients[:waitingClients] {
		occupy(fmt.Sprint("/filler", i), strings.Repeat("v", 1<<20)) // the snapshot must exceed all buffers
		lock := &v3lockpb.LockRequest{Name: occupy(fmt.Sprint("/lock", i), ""), Lease: waiting}
		campaign := &v3electionpb.CampaignRequest{Name: occupy(fmt.Sprint("/election", i), ""), Lease: waiting}
		calls.Go(func() error {
			_, err := v3lockpb.NewLockClient(client.ActiveConnection()).Lock(ctx, lock)
			return err
		})
		calls.Go(func() error {
			_, err := v3electionpb.NewElectionClient(client.ActiveConnection()).Campaign(ctx, campaign)
			return err
		})
	}
	snapshot, err := pb.NewMaintenanceClient(owner.ActiveConnection()).Snapshot(ctx, &pb.SnapshotRequest{})
	require.NoError(t, err)
	hurry := make(chan struct{})
	calls.Go(func() error { return readSlowly(snapshot, hurry) })
	return func() {
		close(hurry)
		_, err := owner.Revoke(ctx, held)
		require.NoError(t, err)
		require.NoError(t, calls.Wait(), "a Lock, Campaign or Snapshot was interrupted")
	}
}

// readSlowly reads a snapshot to its end, at 64 KiB/s until hurry is closed.
func readSlowly(snapshot pb.Maintenance_SnapshotClient, hurry <-chan struct{}) error {
	for {
		part, err := snapshot.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return fmt.Errorf("snapshot: %w", err)
		}
		select {
		case <-time.After(time.Duration(len(part.Blob)) * time.Second / (64 << 10)):
		case <-hurry:
		}
	}
}
