package etcddir

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir/restore"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/auth"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/services/base/failure"
)

// replay carries the entries that etcd's database lacks into the new database or the new log.
type replay struct {
	*source
	translator
	machine *apply.Machine
	store   node.Store
	applied int
}

// run implements restore.Origin.Replay.
func (r *replay) run(ctx context.Context, machine *apply.Machine, database node.Store) (restore.Tail, error) {
	r.machine, r.store = machine, database
	var uncommitted []*raftpb.Entry // etcd limits how far its log can be ahead of the commit index
	err := r.log.ForEach(r.index+1, func(entry *raftpb.Entry) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		if len(uncommitted) > 0 || entry.GetIndex() > r.log.HardState.GetCommit() && !r.soleVoter() {
			uncommitted = append(uncommitted, entry)
			return nil
		}
		if err := r.apply(entry); err != nil {
			return r.entryError(entry, err)
		}
		r.applied++
		return nil
	})
	if err != nil {
		return restore.Tail{}, classify(err, "the WAL of "+r.dir+" cannot be read")
	}
	state := machine.View()
	if err := r.checkMembers(state.Members); err != nil {
		return restore.Tail{}, err
	}
	for i, entry := range uncommitted {
		if uncommitted[i], err = r.uncommitted(entry, state); err != nil {
			return restore.Tail{}, r.entryError(entry, err)
		}
	}
	return restore.Tail{Entries: uncommitted, HardState: r.hardState(state.Index)}, nil
}

// hardState returns etcd's term and vote. etcd writes entries before their hard state, so after a
// crash the last entry can have a later term, in which the member has not voted.
func (r *replay) hardState(commit uint64) *raftpb.HardState {
	term, vote, last := r.log.HardState.GetTerm(), r.log.HardState.GetVote(), r.term
	if r.last > r.index {
		_, last = r.log.Last()
	}
	if last > term {
		term, vote = last, 0
	}
	return &raftpb.HardState{Term: &term, Vote: &vote, Commit: &commit}
}

// checkMembers verifies that the member list has this member and agrees with the WAL. The database of
// an etcd that was upgraded to 3.6 can have stale members.
func (r *replay) checkMembers(list *member.List) error {
	if _, listed := list.Get(r.log.MemberID); !listed {
		return refuse("member %x of %s was removed from its cluster, or has not finished joining it: "+
			"convert the other members, then add this one with an empty data directory", r.log.MemberID, r.dir)
	}
	snapshot := r.log.LastSnapshot()
	if snapshot.Index > 0 && len(snapshot.Members) == 0 {
		return nil
	}
	disagree := func(id uint64) error {
		return refuse("the database and the WAL of %s disagree about member %x: %s", r.dir, id, snapshotHint)
	}
	for _, m := range list.Members() {
		if !slices.Contains(snapshot.Members, m.ID) && !slices.Contains(r.log.Reconfigured, m.ID) {
			return disagree(m.ID)
		}
	}
	for _, id := range snapshot.Members {
		if _, listed := list.Get(id); !listed && !list.IsRemoved(id) {
			return disagree(id)
		}
	}
	return nil
}

func (r *replay) soleVoter() bool {
	members := r.machine.View().Members
	self, listed := members.Get(r.log.MemberID)
	voters, _ := members.Voters()
	return listed && !self.Learner && voters == 1
}

// apply applies a committed entry. A request that fails here failed in etcd too, and has no effect.
func (r *replay) apply(entry *raftpb.Entry) error {
	if entry.GetType() != raftpb.EntryNormal {
		return r.applyConfChange(entry)
	}
	commands, err := r.entry(entry.GetData(), r.machine.View())
	if err != nil {
		return err
	}
	values, err := r.store.Reader()
	if err != nil {
		return writeError(err)
	}
	result, err := r.machine.Apply(entry.GetIndex()+indexShift, entry.GetTerm(), commands, values)
	values.Close()
	if err != nil {
		return err
	}
	for _, outcome := range result.Outcomes {
		if errors.Is(outcome.Err, apply.ErrRequest) || errors.Is(outcome.Err, auth.ErrNameTooLong) { // etcd has no such errors
			return outcome.Err
		}
	}
	return writeError(r.store.Apply(result.Batch))
}

func (r *replay) applyConfChange(entry *raftpb.Entry) error {
	change, err := confChange(entry)
	if err != nil {
		return err
	}
	result, err := r.machine.ApplyConf(entry.GetIndex()+indexShift, entry.GetTerm(), change)
	if err != nil {
		return err
	}
	if errors.Is(result.Outcome.Err, rpctypes.ErrGRPCTooManyLearners) && r.version != "3.4.0" { // 3.4 has a fixed limit
		return errors.New("it adds a learner, and its outcome depends on etcd's --max-learners")
	}
	return writeError(r.store.Apply(result.Batch))
}

var errUndecided = errors.New("it changes a lease, a user, a role or the members, and only the cluster can decide whether it is committed")

// uncommitted converts an entry that may not be committed into an entry for the new log. It refuses auth
// changes, so the same state is valid for translating all such entries.
func (r *replay) uncommitted(entry *raftpb.Entry, state *apply.View) (*raftpb.Entry, error) {
	if entry.GetType() != raftpb.EntryNormal {
		return nil, errUndecided
	}
	commands, err := r.entry(entry.GetData(), state)
	if err != nil {
		return nil, err
	}
	for _, c := range commands.GetCommands() {
		if c.GetLeaseGrant() != nil || c.GetLeaseRevoke() != nil || c.GetAuth() != nil {
			return nil, errUndecided
		}
	}
	data, err := commands.MarshalVT()
	return &raftpb.Entry{Type: raftpb.EntryNormal.Enum(), Index: new(entry.GetIndex() + indexShift), Term: new(entry.GetTerm()), Data: data}, err
}

func (r *replay) entryError(entry *raftpb.Entry, err error) error {
	if _, classified := errors.AsType[*failure.Error](err); classified {
		return err
	}
	return failure.Wrap(failure.Config, fmt.Sprintf("entry %d of %s is only in etcd's WAL and cannot be converted", entry.GetIndex(), r.dir),
		fmt.Errorf("%w; %s, or %s", err, settleHint, snapshotHint))
}

func writeError(err error) error {
	if err == nil {
		return nil
	}
	return failure.Wrap(failure.Storage, "the converted data could not be written", err)
}
