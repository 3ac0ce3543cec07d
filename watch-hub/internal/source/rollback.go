package source

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/access"
)

// CheckRollbacks takes a read barrier in each new term and after each period without a leader, because the nodes may
// have returned with older data. It returns an error if a barrier lacks a revision that a node had applied before the
// barrier began, and nil when ctx is done.
func (f *Feeder) CheckRollbacks(ctx context.Context) error {
	if f.config.Own != "" { // the data of that node cannot be replaced while this process runs
		return nil
	}
	var checkedTerm uint64
	for ctx.Err() == nil {
		state, changed := f.config.Topology.State()
		if state.Leader == 0 {
			checkedTerm = 0 // older data can reach the same term again
		} else if state.Term != checkedTerm {
			if err := f.checkRollback(ctx); err != nil {
				return err
			}
			checkedTerm = state.Term
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return nil
}

// checkRollback waits for one read barrier, and compares it with the revisions that the Feeder saw before.
func (f *Feeder) checkRollback(ctx context.Context) error {
	var seen, current int64
	err := f.config.Nodes.rounds(ctx, 0, func(node string, timeout time.Duration) (err error) {
		f.mu.Lock()
		seen = max(f.busHead, f.directHeadMax, f.probed)
		f.mu.Unlock()
		current, err = f.barrier(ctx, node, timeout)
		return err
	})
	if err == nil && current < seen {
		return fmt.Errorf("the cluster has lost changes that this process has seen, as when data directories are put "+
			"back from a copy: restart all proxies, watch-hubs and lease-services (revision %d, was %d)", current, seen)
	}
	return nil
}

// barrier returns the cluster's revision from a linearizable read at one node.
func (f *Feeder) barrier(ctx context.Context, node string, timeout time.Duration) (int64, error) {
	state, _ := f.config.Topology.State()
	if state.Reports[node] == nil {
		return 0, fmt.Errorf("source: %s is unreachable or has another history", node)
	}
	conn, err := f.config.Nodes.dial(node)
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	call := &consensusv1.Call{Method: consensusv1.Method_METHOD_FENCE, Credentials: access.Internal()}
	answer, err := consensusv1.NewConsensusClient(conn).Single(ctx, call)
	if err != nil {
		return 0, err
	}
	if answer.GetCode() != 0 {
		return 0, status.Error(codes.Code(answer.GetCode()), answer.GetMessage())
	}
	var response consensusv1.FenceResponse
	if err := response.UnmarshalVT(answer.GetResponse()); err != nil {
		return 0, err
	}
	if response.GetClusterId() != f.config.ClusterID {
		return 0, fmt.Errorf("source: %s did not answer for this cluster", node)
	}
	return response.GetRevision(), nil
}
