// Package rollback notices that the nodes have returned with an older copy of their data. Such a cluster keeps its
// generation, but uses revisions and other numbers again, so whatever a service remembers may be wrong.
//
// All services follow one rule: a service exits if a linearizable read lacks something that it saw before the read
// began. That cannot detect a rollback after which the cluster has caught up by the time of the read.
package rollback

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/cluster"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
)

// readTimeout limits the reads of one attempt, and retryPause is the wait after a failed one.
const (
	readTimeout = 3 * timing.T
	retryPause  = timing.T / 10
)

var errRolledBack = errors.New("the cluster has lost changes that this process has seen, as when data directories " +
	"are put back from a copy: restart all proxies, watch-hubs and lease-services")

// Position is how far the cluster's history reaches. No field ever decreases, and 0 means that nothing is known.
type Position struct {
	Revision int64
	Auth     api.AuthVersion
	// LeaseSequence counts the changes of leases, and Epoch those of the lease-service membership.
	LeaseSequence, Epoch uint64
}

// Check returns an error if the result of a linearizable read is behind what was seen before that read began.
func Check(seen, result Position) error {
	behind := func(what string, is, was any) error {
		return fmt.Errorf("%w (%s %d, was %d)", errRolledBack, what, is, was)
	}
	switch {
	case result.Revision < seen.Revision:
		return behind("revision", result.Revision, seen.Revision)
	case result.Auth < seen.Auth:
		return behind("auth version", result.Auth, seen.Auth)
	case result.LeaseSequence < seen.LeaseSequence:
		return behind("lease sequence", result.LeaseSequence, seen.LeaseSequence)
	case result.Epoch < seen.Epoch:
		return behind("lease-service epoch", result.Epoch, seen.Epoch)
	}
	return nil
}

// Detector applies the rule whenever the nodes may have restarted.
type Detector struct {
	Cluster *cluster.Client
	// Own is the address of the node in this process, or empty.
	Own string
	// Seen returns what the service has seen. The detector adds what leaders have reported.
	Seen func() Position
}

// Run reads the cluster's position in each new term and after each period without a leader. It returns an error
// after a rollback, and nil when ctx is done.
func (d Detector) Run(ctx context.Context) error {
	if d.Own != "" { // the data of that node cannot be replaced while this process runs
		<-ctx.Done()
		return nil
	}
	var reported Position
	var checkedTerm uint64
	query := routing.Query{Class: routing.Linearizable, Work: routing.Key}
	for ctx.Err() == nil {
		state, changed := d.Cluster.State()
		leader := state.Reports[state.Member(state.Leader).Address]
		reported.Auth = max(reported.Auth, api.AuthVersion(leader.GetAuthVersion()))
		reported.Epoch = max(reported.Epoch, leader.GetLeaseMembership().GetEpoch())
		if state.Leader == 0 {
			checkedTerm, query.Failed = 0, nil // older data can reach the same term again
		} else if state.Term != checkedTerm {
			seen := d.Seen()
			seen.Auth, seen.Epoch = max(seen.Auth, reported.Auth), max(seen.Epoch, reported.Epoch)
			address := chooseNode(state, query)
			err := d.check(ctx, state, address, seen)
			if errors.Is(err, errRolledBack) {
				return err
			}
			if err != nil {
				query.Fail(address)
				_ = clock.Pause(ctx, state.Timing.Of(retryPause)) // the loop checks ctx
				continue
			}
			checkedTerm, query.Failed = state.Term, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return nil
}

// chooseNode returns the leader's address, and after failures that of each member that serves linearizable reads in
// turn. It returns "" if there is none.
func chooseNode(state *cluster.State, query routing.Query) string {
	if len(query.Failed) == 0 {
		query.Hint = state.Leader
	}
	address, _ := new(routing.Table).With(state, time.Now()).First(query)
	return address
}

// check compares seen with linearizable reads at one node. It returns Check's error, or that of a read.
func (d Detector) check(ctx context.Context, state *cluster.State, address string, seen Position) error {
	if address == "" {
		return errors.New("no member is reachable")
	}
	conn, err := d.Cluster.Pool().Get(address)
	if err != nil {
		return err
	}
	node := consensusv1.NewConsensusClient(conn)
	ctx, cancel := context.WithTimeout(ctx, state.Timing.Of(readTimeout))
	defer cancel()
	result, err := readBarrier(ctx, node, state.ClusterID)
	if err != nil {
		return err
	}
	if seen.LeaseSequence > 0 || seen.Epoch > 0 {
		if result.LeaseSequence, result.Epoch, err = readLeases(ctx, node); err != nil {
			return err
		}
	}
	return Check(seen, result)
}

// readBarrier returns the revision and the auth version.
func readBarrier(ctx context.Context, node consensusv1.ConsensusClient, clusterID uint64) (Position, error) {
	call := &consensusv1.Call{Method: consensusv1.Method_METHOD_READ_BARRIER, Credentials: api.InternalCredentials()}
	answer, err := node.Single(ctx, call)
	if err != nil {
		return Position{}, err
	}
	if answer.GetCode() != 0 {
		return Position{}, status.Error(codes.Code(answer.GetCode()), answer.GetMessage())
	}
	var response consensusv1.ReadBarrierResponse
	if err := response.UnmarshalVT(answer.GetResponse()); err != nil {
		return Position{}, err
	}
	if response.GetClusterId() != clusterID {
		return Position{}, errors.New("the node belongs to another cluster")
	}
	return Position{Revision: response.GetRevision(), Auth: api.AuthVersion(answer.GetAuthVersion())}, nil
}

func readLeases(ctx context.Context, node consensusv1.ConsensusClient) (sequence, epoch uint64, _ error) {
	current, err := node.ReadLeases(ctx, &consensusv1.ReadLeasesRequest{})
	if err != nil {
		return 0, 0, err
	}
	page, err := node.LeaseTable(ctx, &consensusv1.LeaseTableRequest{MinSequence: current.GetSequence(), Limit: 1})
	return current.GetSequence(), page.GetLeaseMembership().GetEpoch(), err
}
