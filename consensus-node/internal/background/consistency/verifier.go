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
	"github.com/holdfastdb/holdfast/services/clock"
)

var errNotCompared = errors.New("another program has changed this member's database, so it serves no keys until it has compared the content with another member")

// verifyBackoff paces the comparisons, each of which reads the whole key space of every member.
var verifyBackoff = clock.Backoff{First: 100 * time.Millisecond, Max: 30 * time.Second}

// Verifier compares a database that a tool has changed with those of the other members. The member's own
// checksum cannot tell a repair from damage.
type Verifier struct {
	Dir datadir.Dir
	// Replace makes Run reject the data if a majority differs. Otherwise it keeps comparing, because an operator may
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
		others := slices.DeleteFunc(slices.Clone(m.Node.Members().Members()), func(o member.Member) bool { return o.ID == m.MemberID || !o.Started() })
		if len(others) > 0 && !slices.ContainsFunc(others, func(o member.Member) bool { return m.Connected(o.ID) }) {
			attempts = 0
			continue
		}
		switch agreeing, differing := compareContent(ctx, m); {
		case len(others) == 0, agreeing > 0 && agreeing >= len(differing):
			v.Log.Info("the content of the changed database is accepted", "members_that_agree", agreeing)
			v.set(nil)
			return v.Dir.ClearEdited()
		case len(differing) > 0:
			cause := "another program has changed this member's database, which now differs from that of " + strings.Join(differing, ", ")
			if v.Replace && 2*len(differing) > len(others)+1 {
				return v.Dir.Reject(cause)
			}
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

// compareContent returns how many other members have this member's content, and the names of those that do not.
// A member that cannot be compared at present is in neither group.
func compareContent(ctx context.Context, m Members) (agreeing int, differing []string) {
	hash, err := m.Own(0)
	if err != nil {
		return 0, nil
	}
	self := Sample{Member: m.MemberID, Hash: hash}
	for _, sample := range m.Others(ctx, hash.Revision, true) {
		if !self.comparable(sample) {
			continue
		}
		other, _ := m.Node.Members().Get(sample.Member)
		switch same, known := m.sameTables(ctx, other); {
		case sample.Hash.Sum != hash.Sum, known && !same:
			differing = append(differing, cmp.Or(other.Name, fmt.Sprintf("%x", other.ID)))
		case known:
			agreeing++
		}
	}
	return agreeing, differing
}

// sameTables compares the users, roles and leases with those of another member.
func (m Members) sameTables(ctx context.Context, other member.Member) (same, known bool) {
	ctx, cancel := context.WithTimeout(ctx, m.Timeout)
	defer cancel()
	theirs, err := m.Client.TableSums(ctx, other)
	if err != nil {
		return false, false
	}
	view, err := m.Node.Current()
	if err != nil {
		return false, false
	}
	defer view.Release()
	return compareTables(view.TableSums(), theirs)
}

// compareTables compares two members' sums. Leases may change too often for two members to have the same
// version, so they count only if they do. theirs is nil for an earlier release.
func compareTables(own, theirs *statusv1.TableSums) (same, known bool) {
	if theirs == nil {
		return true, true
	}
	sameLeases := own.GetLeaseSequence() != theirs.GetLeaseSequence() || own.GetLeases() == theirs.GetLeases()
	return own.GetAuth() == theirs.GetAuth() && sameLeases, own.GetAuthVersion() == theirs.GetAuthVersion()
}
