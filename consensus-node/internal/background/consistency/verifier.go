package consistency

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/process/health"
)

var errNotCompared = errors.New(health.EditedDatabase + ", so it serves no keys until it has compared the content with another member")

// verifyBackoff paces the comparisons, each of which reads the whole key space of every member.
var verifyBackoff = clock.Backoff{First: 100 * time.Millisecond, Max: 10 * time.Second}

// Verifier compares a database that a tool has changed with those of the other members. The member's own
// checksum cannot distinguish a repair from damage.
type Verifier struct {
	Dir datadir.Dir
	// Replace makes Run reject the data if a majority of the voters is healthy and differs. Otherwise it keeps comparing, because an operator may
	// be making the same change on each member.
	Replace bool
	// Changed is called when the result of Err has changed.
	Changed func()
	Log     *slog.Logger

	err atomic.Pointer[error]
}

// NewVerifier completes v, and returns it.
func NewVerifier(v *Verifier) *Verifier {
	if v.Dir.Edited() {
		v.err.Store(&errNotCompared)
	}
	return v
}

// Err returns why the member must serve no stored values, or nil.
func (v *Verifier) Err() error {
	if err := v.err.Load(); err != nil {
		return *err
	}
	return nil
}

// Run compares until the content is confirmed or ctx ends. It returns the error of datadir.Dir.Reject if the data is rejected.
func (v *Verifier) Run(ctx context.Context, m Members) error {
	if v.Err() == nil {
		return nil
	}
	v.Log.Warn(errNotCompared.Error())
	for attempts := 0; clock.Pause(ctx, verifyBackoff.Delay(attempts)) == nil; attempts++ {
		voters := slices.DeleteFunc(slices.Clone(m.Node.Members().Members()), func(o member.Member) bool { return o.ID == m.MemberID || o.Learner })
		if len(voters) > 0 && !slices.ContainsFunc(voters, func(o member.Member) bool { return m.Connected(o.ID) }) {
			attempts = 0
			continue
		}
		found, err := compareContent(ctx, m)
		switch cause := health.EditedDatabase + ", which now differs from that of " + strings.Join(found.differing, ", "); {
		case err != nil:
		case found.confirms(len(voters)):
			v.Log.Info("the content of the changed database is accepted")
			v.set(nil)
			return v.Dir.ClearEdited()
		case v.Replace && 2*found.healthyVotersDiffer > len(voters)+1:
			return v.Dir.Reject(cause)
		case len(found.differing) > 0:
			v.set(fmt.Errorf("%s, so it serves no keys: replace this member, or make the same change on the others", cause))
		}
	}
	return nil
}

func (v *Verifier) set(err error) {
	if err != nil && err.Error() != v.Err().Error() {
		v.Log.Error(err.Error())
	}
	v.err.Store(&err)
	v.Changed()
}

// comparison is the result of comparing the content with that of every other member. A healthy member reports no
// fault, so its own database is not in question.
type comparison struct {
	// differing has the names of the members with other content.
	differing                        []string
	healthyAgree, healthyDiffer      int
	votersAgree, healthyVotersDiffer int
}

// confirms reports whether the member may serve, given the number of other voters. It never may beside a healthy
// member with other content. Members that were edited in the same way confirm each other only if all voters were.
func (c comparison) confirms(voters int) bool {
	return c.healthyDiffer == 0 && (c.healthyAgree > 0 || c.votersAgree == voters)
}

// compareContent leaves out the members that cannot be compared at present.
func compareContent(ctx context.Context, m Members) (c comparison, _ error) {
	hash, err := m.Own(ctx, 0)
	if err != nil {
		return c, err
	}
	self := Sample{Member: m.MemberID, Hash: hash}
	count := func(n *int, condition bool) {
		if condition {
			*n++
		}
	}
	for _, sample := range m.Others(ctx, hash.Revision, true) {
		if !self.comparable(sample) {
			continue
		}
		other, _ := m.Node.Members().Get(sample.Member)
		same, known := m.sameTables(ctx, other)
		healthy := m.healthy(ctx, other)
		switch {
		case sample.Hash.Sum != hash.Sum, known && !same:
			c.differing = append(c.differing, cmp.Or(other.Name, fmt.Sprintf("%x", other.ID)))
			count(&c.healthyDiffer, healthy)
			count(&c.healthyVotersDiffer, healthy && !other.Learner)
		case known:
			count(&c.healthyAgree, healthy)
			count(&c.votersAgree, !other.Learner)
		}
	}
	return c, nil
}

func (m Members) healthy(ctx context.Context, other member.Member) bool {
	for _, report := range m.Client.Inspect(ctx, m.Client.URLsOf(other)) {
		if report.GetMemberId() == other.ID {
			return !report.GetFaulty()
		}
	}
	return false
}

// sameTables compares the users, roles and leases with those of another member. It waits up to m.Timeout for both
// to have the same version of the leases. A member that has just started can lack changes that take no revision.
func (m Members) sameTables(ctx context.Context, other member.Member) (same, known bool) {
	waiting, cancel := context.WithTimeout(ctx, m.Timeout)
	defer cancel()
	for attempts := 0; ; attempts++ {
		own, theirs, err := m.tableSums(ctx, other)
		if err != nil {
			return false, false
		}
		settled := theirs == nil || own.GetLeaseSequence() == theirs.GetLeaseSequence()
		if settled || waiting.Err() != nil {
			return compareTables(own, theirs)
		}
		_ = clock.Pause(waiting, verifyBackoff.Delay(attempts)) // the last attempt follows the timeout
	}
}

func (m Members) tableSums(ctx context.Context, other member.Member) (own, theirs *statusv1.TableSums, err error) {
	ctx, cancel := context.WithTimeout(ctx, m.Timeout)
	defer cancel()
	if theirs, err = m.Client.TableSums(ctx, other); err != nil {
		return nil, nil, err
	}
	view, err := m.Node.Current()
	if err != nil {
		return nil, nil, err
	}
	defer view.Release()
	return view.TableSums(), theirs, nil
}

// compareTables compares two members' sums. Leases may change too often for two members to have the same
// version, so they count only if they do.
func compareTables(own, theirs *statusv1.TableSums) (same, known bool) {
	sameLeases := own.GetAllLeases() == theirs.GetAllLeases() || own.GetLeaseSequence() != theirs.GetLeaseSequence()
	return own.GetAuth() == theirs.GetAuth() && sameLeases, own.GetAuthVersion() == theirs.GetAuthVersion()
}
