package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/base/await"
	"github.com/holdfastdb/holdfast/services/cluster/generation"
)

// undecidedError is the state of an endpoint that has answered before the service has chosen its cluster.
type undecidedError struct{ report *consensusv1.Topology }

func (e *undecidedError) Error() string {
	if e.report.GetLineagePending() {
		return errPending.Error()
	}
	return fmt.Sprintf("node belongs to cluster %016x, and this service waits until most of --consensus-endpoints belong to one cluster: "+
		"start the other nodes, or correct the flag", e.report.GetClusterId())
}

// choose determines the cluster of a service that has several endpoints and no node of its own. One of them may
// lead to another cluster, so the service asks them all, and does not announce itself to any before it has chosen.
func (c *Client) choose(ctx context.Context) {
	state, _ := c.State()
	if state.own != "" || len(state.configured) < 2 {
		return
	}
	asking, stop := context.WithCancel(ctx)
	var sessions sync.WaitGroup
	for _, e := range state.configured {
		s := c.newSession(e, true)
		s.announcer, s.accept = newAnnouncer(nil), (*State).answered
		sessions.Go(func() { s.run(asking) })
	}
	var chosen generation.ID
	await.Until(ctx, c.State, func(state *State) bool {
		chosen = state.choice()
		return chosen.Cluster != 0
	})
	stop()
	sessions.Wait()
	c.update(func(state *State) *State {
		next := state.clone()
		next.ClusterID, next.History = chosen.Cluster, chosen
		maps.DeleteFunc(next.failures, func(_ string, err error) bool { return reportIn(err) != nil })
		return next
	})
}

// answered is Joined for a service that has not chosen its cluster. It only records the report.
func (s *State) answered(address string, report *consensusv1.Topology) (*State, error) {
	err := &undecidedError{report}
	return s.Lost(address, err), err
}

// reportIn returns the report of a node that the service does not use, or nil if err is not about one.
func reportIn(err error) *consensusv1.Topology {
	if undecided, ok := errors.AsType[*undecidedError](err); ok {
		return undecided.report
	}
	if other, ok := errors.AsType[*otherGenerationError](err); ok {
		return other.report
	}
	return nil
}

// choice returns the latest generation of the cluster that most endpoints belong to, or the zero ID if that is
// not known yet.
func (s *State) choice() (chosen generation.ID) {
	for _, err := range s.failures {
		if id := generationOf(reportIn(err)); id.Cluster != 0 && s.hasMost(id.Cluster) && (chosen.Cluster == 0 || id.Generation > chosen.Generation) {
			chosen = id
		}
	}
	return chosen
}

// hasMost reports whether the configured endpoints mean a cluster that the service does not use yet. More than half
// of them must answer as its members. Once each has been tried, half is enough if no other cluster has as many, and
// an endpoint that is down counts if the cluster lists it.
func (s *State) hasMost(cluster uint64) bool {
	own, untried := 0, false
	others, listed := map[uint64]int{}, map[string]bool{}
	var down []string
	for _, e := range s.configured {
		switch report := cmp.Or(s.Reports[e.Address], reportIn(s.failures[e.Address])); {
		case report == nil && s.failures[e.Address] == nil:
			untried = true
		case report == nil:
			down = append(down, e.Address)
		case report.GetClusterId() != cluster:
			others[report.GetClusterId()]++
		default:
			own++
			for _, url := range knownURLs(report) {
				listed[dialEndpoint(url).Address] = true
			}
		}
	}
	if untried {
		return 2*own > len(s.configured)
	}
	own += len(slices.DeleteFunc(down, func(address string) bool { return !listed[address] }))
	return 2*own >= len(s.configured) && !slices.Contains(slices.Collect(maps.Values(others)), own)
}

// knownURLs returns the URLs at which a node's members run, or were meant to run.
func knownURLs(report *consensusv1.Topology) []string {
	urls := slices.Clone(report.GetInitialPeerUrls())
	for _, m := range report.GetMembers() {
		urls = append(urls, urlsOf(m)...)
	}
	return urls
}

func urlsOf(m *consensusv1.Member) []string {
	return slices.Concat(m.GetPeerUrls(), m.GetUnlistedUrls())
}
