package sim

import (
	"slices"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

// mutation is a rule that is broken on purpose.
type mutation int

const (
	none mutation = iota
	// answerBeforeSync lets acknowledgements and votes leave before the log is synced; voteBeforeSync only where no entries are written.
	answerBeforeSync
	voteBeforeSync
	// cutAboveDurable cuts the log below what is applied, not below what the database has durably.
	cutAboveDurable
	// tornIndex commits the last entry's changes without its index.
	tornIndex
	// readAtOnce reads at this node's commit index without asking; readBeforeApplied does not wait until the index is applied.
	readAtOnce
	readBeforeApplied
	// reusedReadIDs makes the ids of reads the same in each run of a process.
	reusedReadIDs
	// unknownIsRefused says "not proposed" where the outcome is open.
	unknownIsRefused
	// lostSnapshot drops, at startup, the snapshot that the log's snapshot record refers to.
	lostSnapshot
	// uncoveredOffers gives other members the leader's commit index as their read index.
	uncoveredOffers
	// earlyVoteRequest, earlyVote and earlyAck each send one type of message before the log write that it depends on.
	earlyVoteRequest
	earlyVote
	earlyAck
	// earlyOwnVote and earlyOwnAck make a member count its own vote or its own entries before it has written them.
	earlyOwnVote
	earlyOwnAck
	// installBeforeRecord replaces the database with a snapshot before the log has the record of it.
	installBeforeRecord
	// rewrittenEntries writes each entry twice, and so replaces it.
	rewrittenEntries
)

// sendEarly applies the mutations that do not wait for a log write.
func (m *machine) sendEarly() {
	var early raftpb.MessageType
	switch m.w.mutation {
	case earlyVoteRequest:
		early = raftpb.MsgVote
	case earlyVote, earlyOwnVote:
		early = raftpb.MsgVoteResp
	case earlyAck, earlyOwnAck:
		early = raftpb.MsgAppResp
	default:
		return
	}
	own := slices.Contains([]mutation{earlyOwnVote, earlyOwnAck}, m.w.mutation)
	m.stepper.SendEarly(func(msg *raftpb.Message) bool { return msg.GetType() == early && (msg.GetTo() == m.id) == own })
}

// frequentSnapshots makes members need snapshots all the time, and ends processes while they install them.
func frequentSnapshots(f *Faults) {
	f.SnapshotCount, f.CatchUpEntries, f.Partition, f.Pause, f.Kill, f.Every, f.Voters = 1, 1, 4, 4, 6, 2*tickMoments, 3
	f.Receipt = 0.5
}

// only leaves a mutation to the check of one property, among frequent elections with aimed faults.
func only(p property, voters int) func(*Faults) {
	return func(f *Faults) {
		f.Only, f.Voters, f.Members = p, voters, 0
		f.Aim, f.Transfer, f.Every, f.ElectionTicks = 0.15, 10, 3*tickMoments, 3
		f.Drop, f.DelayMax, f.DownMax = 0.1, 10, tickMoments
	}
}

// mutations are the broken rules, and within how many seeds the simulation must see each. Where that takes rare chances, tune makes them less
// rare.
var mutations = []struct {
	name  string
	rule  mutation
	seeds int
	tune  func(*Faults)
}{
	{"answers before the sync", answerBeforeSync, 10, asDrawn},
	{"votes before the sync", voteBeforeSync, 10, asDrawn},
	{"cuts above the durable index", cutAboveDurable, 50, asDrawn},
	{"commits changes without their index", tornIndex, 10, asDrawn},
	{"reads without asking", readAtOnce, 50, asDrawn},
	{"reads before it has applied", readBeforeApplied, 50, asDrawn},
	{"uses ids of reads again", reusedReadIDs, 50, asDrawn},
	{"refuses what is open", unknownIsRefused, 100, asDrawn},
	{"leaves offers out of read indexes", uncoveredOffers, 100, func(f *Faults) {
		f.EarlyCommit, f.Voters, f.Drop, f.Anywhere, f.Clients = true, 3, 0.1, 0.6, 5
		f.Aim, f.Every, f.DelayMax, f.ElectionTicks = 0, 0, tickMoments/2, 10
	}},
	{"forgets a received snapshot", lostSnapshot, 50, frequentSnapshots},
	{"installs a snapshot before its record", installBeforeRecord, 50, frequentSnapshots},
	{"asks for votes before the sync", earlyVoteRequest, 10, only(syncedBeforeSent, 3)},
	{"leads twice in a term", earlyVoteRequest, 1000, only(electionSafety, 3)},
	{"writes two entries at one position", earlyVote, 2000, only(logMatching, 3)},
	{"votes twice in a term", earlyVote, 500, only(electionSafety, 3)},
	{"elects itself before the sync", earlyOwnVote, 500, only(electionSafety, 1)},
	{"loses acknowledged entries", earlyAck, 500, only(leaderCompleteness, 3)},
	{"applies entries that are lost", earlyAck, 500, only(stateMachineSafety, 3)},
	{"commits and offers before its own sync", earlyOwnAck, 500, only(leaderCompleteness, 3)},
	{"applies before the sync", answerBeforeSync, 10, only(syncedBeforeShown, 3)},
	{"replaces entries as the leader", rewrittenEntries, 10, only(leaderAppendOnly, 3)},
}

// TestMutations breaks one rule after the other and must see each.
func TestMutations(t *testing.T) {
	fullRunOnly(t)
	for _, m := range mutations {
		t.Run(m.name, func(t *testing.T) {
			const seed = 1 // chance that a seed sees nothing must not fail the test
			var tuned Faults
			m.tune(&tuned)
			for n := range m.seeds {
				r := simulate(uint64(seed+n), m.rule, m.tune, inMemory)
				if r.failure != "" && strings.HasPrefix(r.failure, string(tuned.Only)) {
					t.Logf("seen with seed %d, the number %d: %s", seed+n, n+1, r.failure)
					return
				}
			}
			t.Errorf("not seen within %d seeds from %d", m.seeds, seed)
		})
	}
}
