package traffic

import (
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.uber.org/zap"
)

// history holds the events of every revision, from a watch of its own. It takes the place of etcd's WAL,
// from which etcd's runner reads the persisted requests.
type history struct {
	mu     sync.Mutex
	events [][]*clientv3.Event // by revision; the first write has revision 2
}

// record returns a history that grows until the test ends.
func record(t *testing.T, endpoints []string) *history {
	c, err := clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()})
	require.NoError(t, err)
	h, done := &history{events: make([][]*clientv3.Event, 2)}, make(chan struct{})
	t.Cleanup(func() { c.Close(); <-done })
	go func() {
		defer close(done)
		for response := range c.Watch(t.Context(), "", clientv3.WithPrefix(), clientv3.WithRev(2)) {
			if err := response.Err(); err != nil && t.Context().Err() == nil {
				t.Errorf("the watch of the history failed: %v", err)
			}
			h.add(response.Events)
		}
	}()
	return h
}

func (h *history) add(events []*clientv3.Event) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, event := range events {
		revision := event.Kv.ModRevision
		for int64(len(h.events)) <= revision {
			h.events = append(h.events, nil)
		}
		h.events[revision] = append(h.events[revision], event)
	}
}

func (h *history) revision() int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return int64(len(h.events) - 1)
}

// requests returns requests that produce the history's events.
func (h *history) requests(reports []report.ClientReport) (requests []model.EtcdRequest) {
	h.mu.Lock()
	defer h.mu.Unlock()
	leaseOf, granted := map[string]int64{}, map[int64]bool{0: true}
	for _, events := range h.events[2:] {
		if lease := revokedLease(events, leaseOf, reports); lease != 0 {
			revoke := &model.LeaseRevokeRequest{LeaseID: lease}
			requests = append(requests, model.EtcdRequest{Type: model.LeaseRevoke, LeaseRevoke: revoke})
			continue
		}
		txn := &model.TxnRequest{}
		for _, event := range events {
			key, lease := string(event.Kv.Key), event.Kv.Lease
			operation := model.EtcdOperation{Type: model.DeleteOperation, Delete: model.DeleteOptions{Key: key}}
			if event.Type == clientv3.EventTypePut {
				put := model.PutOptions{Key: key, Value: model.ToValueOrHash(string(event.Kv.Value)), LeaseID: lease}
				operation = model.EtcdOperation{Type: model.PutOperation, Put: put}
			}
			if !granted[lease] {
				grant := &model.LeaseGrantRequest{LeaseID: lease}
				requests = append(requests, model.EtcdRequest{Type: model.LeaseGrant, LeaseGrant: grant})
			}
			leaseOf[key], granted[lease] = lease, true
			txn.OperationsOnSuccess = append(txn.OperationsOnSuccess, operation)
		}
		requests = append(requests, model.EtcdRequest{Type: model.Txn, Txn: txn})
	}
	return requests
}

// revokedLease returns the lease whose revocation caused the events of one revision, or 0. The validators
// take the time of a persisted Delete from the client's call, so a revocation must not appear as a Delete.
func revokedLease(events []*clientv3.Event, leaseOf map[string]int64, reports []report.ClientReport) int64 {
	var lease int64
	for _, event := range events {
		if event.Type == clientv3.EventTypePut {
			return 0 // the traffic's transactions have a put or only one operation
		}
		lease = leaseOf[string(event.Kv.Key)]
	}
	if lease != 0 && len(events) == 1 && mayBeDelete(events[0], reports) {
		return 0
	}
	return lease
}

// mayBeDelete reports whether a client's Delete caused the event, or failed and may have caused it.
func mayBeDelete(event *clientv3.Event, reports []report.ClientReport) bool {
	for _, r := range reports {
		for _, call := range r.KeyValue {
			txn, response := call.Input.(model.EtcdRequest).Txn, call.Output.(model.MaybeEtcdResponse)
			if txn == nil || len(txn.OperationsOnSuccess) != 1 || txn.OperationsOnSuccess[0].Delete.Key != string(event.Kv.Key) {
				continue
			}
			if response.Error != "" || response.Revision == event.Kv.ModRevision && response.Txn.Results[0].Deleted > 0 {
				return true
			}
		}
	}
	return false
}
