package source

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/services/clock"
)

// CutOff reports whether, at the last probe, no reachable node had the revision seen on the bus a
// second earlier. History and previous values are then unavailable, even if live changes still
// arrive.
func (f *Feeder) CutOff() bool { return f.cutOff.Load() }

// probe periodically fetches the leader's head revision. It tries other nodes if the leader is
// unreachable or behind the bus.
func (f *Feeder) probe(ctx context.Context) {
	for heard := int64(0); clock.Pause(ctx, probeEvery*3/4+rand.N(probeEvery/2)) == nil; {
		f.mu.Lock()
		f.busLags = f.busHead < f.probed && !f.busHeard.IsZero()
		f.mu.Unlock()
		found := slices.ContainsFunc(f.candidates(""), func(node string) bool {
			head, err := f.head(ctx, node)
			if err != nil {
				f.config.Log.Debug("cannot get a node's current revision", "endpoint", node, "error", err)
				return false
			}
			f.mu.Lock()
			f.probed = max(f.probed, head)
			f.mu.Unlock()
			f.config.Know(head)
			return head >= heard
		})
		f.cutOff.Store(!found)
		f.mu.Lock()
		heard = f.busHead
		f.mu.Unlock()
	}
}

var errProbed = errors.New("source: probed")

// head returns the latest revision that node has applied.
func (f *Feeder) head(ctx context.Context, node string) (head int64, err error) {
	err = f.config.Nodes.Feed(ctx, node, f.config.Name, f.config.ClusterID, func(m *feedv1.Message) error {
		head = m.GetHeadRevision()
		return errProbed
	})
	if errors.Is(err, errProbed) {
		return head, nil
	}
	return 0, err
}
