package consistency

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/status"
)

// Cluster gives a Checker access to the local member and its peers.
type Cluster interface {
	// Self returns this member's ID.
	Self() uint64
	// Own hashes this member's key space at a revision; 0 means the latest.
	Own(ctx context.Context, revision int64) (Hash, error)
	// Now returns this member's head revision and compact revision.
	Now() (head, compact int64)
	// Others concurrently asks every other member for its hash at a revision. If wait is set, each
	// member first waits until it has applied that revision.
	Others(ctx context.Context, revision int64, wait bool) []Sample
	// Connected reports whether this member exchanges Raft messages with another.
	Connected(member uint64) bool
	// Diverged asks a member for its running hash, and reports whether it has applied other entries than this
	// one. It is also true if the member does not answer, because such a member exits.
	Diverged(ctx context.Context, member uint64) bool
	// Confirm returns nil once this member has confirmed its leadership and applied everything
	// committed before the call.
	Confirm(ctx context.Context) error
	// Raised reports whether a member's CORRUPT alarm is active.
	Raised(member uint64) bool
	// Raise activates a member's CORRUPT alarm.
	Raise(ctx context.Context, member uint64) error
}

// errDisconnected excludes a member from a comparison. It may have applied other entries, for which the running hash
// rejects it. An alarm would then stop the other members, and outlast the cause.
var errDisconnected = errors.New("the leader does not replicate to it")

// Checker compares the members' key space hashes.
type Checker struct {
	cluster Cluster
	log     *slog.Logger
	agreed  int64 // last compact revision at which all members agreed
}

// New returns a Checker for cluster.
func New(cluster Cluster, log *slog.Logger) *Checker { return &Checker{cluster: cluster, log: log} }

// DifferenceError reports that this member's key space differs from that of other members.
type DifferenceError struct {
	Self              uint64
	Others            []uint64
	Revision, Compact int64
}

// Error returns a one-line description that includes the remedy.
func (e *DifferenceError) Error() string {
	ids := make([]string, len(e.Others))
	for i, id := range e.Others {
		ids[i] = fmt.Sprintf("%x", id)
	}
	return fmt.Sprintf("member %x has different keys or values than member %s at revision %d (compact revision %d): "+
		"remove the corrupt member from the cluster, move its data directory aside and add it again, or restore a snapshot on all members",
		e.Self, strings.Join(ids, ", "), e.Revision, e.Compact)
}

// Initial compares this member with the members that are currently comparable. It returns a
// *DifferenceError on a mismatch. Any other error means that this member's data cannot be read.
// Members that have applied other entries do not count: the running hash finds which side has the majority, and keeps the other's data.
func (c *Checker) Initial(ctx context.Context) error {
	own, err := c.cluster.Own(ctx, 0)
	if err != nil {
		return fmt.Errorf("hashing the key space: %w", err)
	}
	self := Sample{Member: c.cluster.Self(), Hash: own}
	others := c.cluster.Others(ctx, own.Revision, false)
	found := &DifferenceError{Self: self.Member, Revision: own.Revision, Compact: own.Compact}
	compared := 0
	for _, other := range others {
		c.note(self, other)
		switch {
		case !self.comparable(other):
		case other.Hash.Sum == own.Sum:
			compared++
		case !c.cluster.Diverged(ctx, other.Member):
			found.Others = append(found.Others, other.Member)
		}
	}
	if len(found.Others) > 0 {
		return found
	}
	c.log.Info("initial corruption check found no difference", "revision", own.Revision, "compared", compared, "members", len(others))
	return nil
}

// Compare compares all members at the leader's current revision.
func (c *Checker) Compare(ctx context.Context) error {
	if err := c.cluster.Confirm(ctx); err != nil {
		return err
	}
	own, err := c.cluster.Own(ctx, 0)
	if err != nil {
		return err
	}
	_, err = c.compare(ctx, own)
	return err
}

// Compacted compares all members at the last compact revision, unless they already agreed on it.
func (c *Checker) Compacted(ctx context.Context) error {
	if err := c.cluster.Confirm(ctx); err != nil {
		return err
	}
	own, err := c.cluster.Own(ctx, 0)
	if err != nil || own.Compact <= 0 || own.Compact <= c.agreed {
		return err
	}
	compact := own.Compact
	if own, err = c.cluster.Own(ctx, compact); err != nil {
		return err
	}
	agreed, err := c.compare(ctx, own)
	if err == nil && agreed {
		c.agreed = max(c.agreed, compact)
	}
	return err
}

// compare fetches the other members' hashes at own.Revision and raises an alarm for each member
// that differs. It reports whether all members were compared and agree.
func (c *Checker) compare(ctx context.Context, own Hash) (agreed bool, err error) {
	self := Sample{Member: c.cluster.Self(), Hash: own}
	others := c.cluster.Others(ctx, own.Revision, true)
	// Judge the results only if this member is still the leader and has applied everything that the
	// others can have seen.
	if err := c.cluster.Confirm(ctx); err != nil {
		return false, err
	}
	head, compact := c.cluster.Now()
	if compact != own.Compact { // the others may have answered on either side of the compaction
		if self.Hash, err = c.cluster.Own(ctx, own.Revision); errors.Is(err, rpctypes.ErrGRPCCompacted) {
			return false, nil // retry in the next round
		} else if err != nil {
			return false, err
		}
	}
	accused, _ := judge(self, others, len(others)+1)
	suspicious := len(accused)+len(ahead(others, head, compact)) > 0
	for i, other := range others {
		if other.Err == nil && (!c.cluster.Connected(other.Member) || suspicious && c.cluster.Diverged(ctx, other.Member)) {
			others[i].Err = errDisconnected
		}
		c.note(self, others[i])
	}
	accused, compared := judge(self, others, len(others)+1)
	accused = append(accused, ahead(others, head, compact)...)
	slices.Sort(accused)
	for _, member := range slices.Compact(accused) {
		if c.cluster.Raised(member) {
			continue
		}
		c.log.Error("a member's keys or values differ from the other members': raising the CORRUPT alarm",
			"member", fmt.Sprintf("%x", member), "revision", own.Revision, "compact_revision", compact)
		if err := c.cluster.Raise(ctx, member); err != nil {
			return false, err
		}
	}
	c.log.Debug("members compared", "revision", own.Revision, "compared", compared, "members", len(others))
	return len(accused) == 0 && compared == len(others), nil
}

// note logs a member's sample if it differs or could not be compared.
func (c *Checker) note(self, other Sample) {
	log := c.log.With("member", fmt.Sprintf("%x", other.Member), "revision", self.Hash.Revision, "compact_revision", self.Hash.Compact)
	switch {
	case other.Err != nil:
		log.Warn("a member's hash could not be compared", "error", status.Convert(other.Err).Message())
	case !self.comparable(other):
		log.Warn("a member's hash could not be compared: it has a different compact revision", "its_compact_revision", other.Hash.Compact)
	case self.Hash.Sum != other.Hash.Sum:
		log.Error("a member's hash differs", "own_hash", self.Hash.Sum, "its_hash", other.Hash.Sum)
	}
}
