package apply

import (
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/auth"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/feature"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/lease"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/migration"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/packed"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/unmarshal"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
	"github.com/holdfastdb/holdfast/services/base/invariants"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// EntryVersion is the version of an entry that uses no feature above feature.Base.
const EntryVersion = uint32(feature.Base)

var (
	// ErrIndex is returned, wrapped, for an entry that is out of order. Nothing was applied.
	ErrIndex = errors.New("apply: log entry out of order")
	// ErrEntry is returned, wrapped, for an entry or command that this release does not support.
	// Nothing was applied.
	ErrEntry = errors.New("apply: unsupported log entry")
)

// Machine is the replicated state of a node.
type Machine struct {
	// Waits reports whether a caller on this node is waiting for a command's outcome. Apply calls
	// it synchronously, and skips reads needed only for the response if it returns false. Nil means
	// that every command has a waiter. Batches do not depend on it.
	Waits func(id uint64) bool
	// Applied, if set, is called on Apply's goroutine after each command.
	Applied func(c *journalv1.Command, op Op, out Outcome)

	kv      *mvcc.State
	leases  *lease.Table
	members *member.List
	alarms  Alarms
	auth    *auth.Table
	imports migration.Import
	// automatic is View.AutomaticAlarms. It is replaced, never modified.
	automatic Alarms

	// level is the highest feature level of any applied entry; supported is the highest that this release can
	// apply.
	level, supported feature.Level

	index, term uint64
	finished    int64 // revision of the last finished compaction
	view        *View // cached view of the current state, or nil

	// Reused to decode the current request.
	putRequest pb.PutRequest
	txns       unmarshal.Txns
}

// New returns the state before the first entry of a new cluster.
func New() *Machine {
	return &Machine{
		kv: mvcc.New(), leases: lease.New(), members: member.NewList(nil, nil, member.Version{}), finished: -1,
		auth: auth.New(), level: feature.Base, supported: feature.Supported,
	}
}

// View is a read snapshot of the state as of one entry.
type View struct {
	KV      *mvcc.View
	Leases  *lease.View
	Members *member.List
	Alarms  Alarms
	Auth    *auth.View
	// AutomaticAlarms are those of Alarms that the cluster has raised by itself, and may therefore clear.
	AutomaticAlarms Alarms
	// Import is the state of the import from another cluster, or nil if there has been none.
	Import *migrationv1.State
	// ImportCurrentAt is migration.Import.CurrentAt.
	ImportCurrentAt migration.Step
	// Level is the highest feature level of any entry.
	Level feature.Level
	// Index and Term identify the last applied entry.
	Index, Term uint64
}

// View returns a snapshot of the current state in O(1) time.
func (m *Machine) View() *View {
	if m.view == nil {
		m.view = &View{
			KV: m.kv.View(), Leases: m.leases.View(), Members: m.members, Alarms: m.alarms,
			Auth: m.auth.View(), Import: m.imports.State(), Level: m.level, Index: m.index, Term: m.term,
			ImportCurrentAt: m.imports.CurrentAt(), AutomaticAlarms: m.automatic,
		}
	}
	return m.view
}

// Index returns the index of the last entry applied, which is the consistent
// index of the last Batch.
func (m *Machine) Index() uint64 { return m.index }

// Revision returns the revision of the key space.
func (m *Machine) Revision() int64 { return m.kv.Revision() }

// CompactRevision returns the revision of the last compaction, or -1 if there has been none.
func (m *Machine) CompactRevision() int64 { return m.kv.CompactRevision() }

// Alarms returns the active alarms. Unlike View, it does not make the next write copy parts of the index.
func (m *Machine) Alarms() Alarms { return m.alarms }

// AutomaticAlarms returns View.AutomaticAlarms, as cheaply as Alarms.
func (m *Machine) AutomaticAlarms() Alarms { return m.automatic }

// Result holds the effects of applying an entry.
type Result struct {
	// Outcomes holds one element per command, in order.
	Outcomes []Outcome
	// Revisions and LeaseChanges are the key and lease changes to publish on the change feed, in order. Each
	// carries the tracing span context of its command.
	Revisions    []packed.Run
	LeaseChanges []*feedv1.LeaseChange
	Batch        dbformat.Batch
	// LeaseRevisions[i] is the key space's revision at the time of LeaseChanges[i].
	LeaseRevisions []int64
	// Ops counts the key operations of all commands.
	Ops mvcc.Ops
	// Jumped is set if an import skipped revisions. Revisions then has gaps, and the feed must be reset.
	Jumped bool
	// AuthImported is set if an import replaced the users and roles.
	AuthImported bool
	// Forced is set if a new generation has replaced an earlier one, which only --force-new-cluster does.
	Forced bool
}

// Outcome is the result of one command.
type Outcome struct {
	// ID is the proposal ID.
	ID uint64
	// Response is the etcd response, with the revision and term set in its header. For LeaseExpire
	// and LeaseCheckpoints it is the consensusv1 response, and for ViewChange the new feedv1.View.
	// It is nil on error and for commands that need no response.
	Response proto.Message
	// Err is a gRPC status, with etcd's code and text where etcd has one.
	Err error
	// Revision is the response header's revision, or the current revision if there is no header. It
	// is 0 on error.
	Revision int64
}

// Apply applies the entry at index. A nil e is an empty entry. vals reads the values stored by
// earlier batches.
//
// All errors are fatal to the process: ErrIndex, ErrEntry, and errors from vals.
func (m *Machine) Apply(index, term uint64, e *journalv1.Entry, vals mvcc.Values) (Result, error) {
	if err := m.checkNext(index, term); err != nil {
		return Result{}, err
	}
	if err := m.checkEntry(index, e); err != nil {
		return Result{}, err
	}
	s := m.begin(index, term, vals)
	s.raiseLevel(feature.Level(e.GetVersion()))
	if n := len(e.GetCommands()); n > 0 {
		// Most commands write one key each.
		s.res.Outcomes = make([]Outcome, 0, n)
		s.res.Batch.Writes, s.res.Batch.Encoded = make([]mvcc.Write, 0, n), make([][]byte, 0, n)
	}
	s.ahead.Revisions = len(e.GetCommands())
	for _, c := range e.GetCommands() {
		s.ahead.Bytes += feedBytes(c)
	}
	for _, c := range e.GetCommands() {
		s.ahead.Revisions--
		s.ahead.Bytes -= feedBytes(c)
		s.span = c.GetSpanContext()
		out, err := s.command(c)
		if err != nil {
			return Result{}, fmt.Errorf("apply: entry %d, command %x: %w", index, c.GetId(), err)
		}
		s.res.Outcomes = append(s.res.Outcomes, out)
	}
	return s.finish(), nil
}

// feedBytes estimates the maximum feed size of a command's revision, assuming that it deletes few
// keys and requests no previous values.
func feedBytes(c *journalv1.Command) int {
	const keyAndNumbers = 160
	return len(c.GetPut()) + len(c.GetTxn()) + keyAndNumbers
}

func (m *Machine) checkNext(index, term uint64) error {
	switch {
	case index != m.index+1:
		return fmt.Errorf("%w: index %d after %d", ErrIndex, index, m.index)
	case term < m.term:
		return fmt.Errorf("%w: index %d has term %d after term %d", ErrIndex, index, term, m.term)
	}
	return nil
}

// checkEntry validates the whole entry before any of it is applied.
func (m *Machine) checkEntry(index uint64, e *journalv1.Entry) error {
	if e == nil {
		return nil
	}
	if level := feature.Level(e.GetVersion()); level < feature.Base || level > m.supported {
		return fmt.Errorf("%w: entry %d has feature level %d and this release supports up to %d: upgrade this member",
			ErrEntry, index, level, m.supported)
	}
	for _, c := range e.GetCommands() {
		if c.GetCommand() == nil {
			return fmt.Errorf("%w: entry %d has an unknown command %x", ErrEntry, index, c.GetId())
		}
	}
	return nil
}

// step holds the state of the entry being applied.
type step struct {
	m        *Machine
	vals     mvcc.Values
	res      Result
	sequence uint64 // lease sequence before the entry
	revision int64  // before the entry
	feed     packed.Writer
	caller   auth.Caller // of the current command
	// span is the current command's tracing span context. ahead estimates what the remaining commands will
	// add to the feed.
	span  []byte
	ahead packed.Ahead
}

func (m *Machine) begin(index, term uint64, vals mvcc.Values) *step {
	m.index, m.term, m.view = index, term, nil
	s := &step{m: m, vals: vals, sequence: m.leases.Sequence(), revision: m.kv.Revision()}
	s.res.Batch.Index, s.res.Batch.Term = index, term
	return s
}

func (s *step) finish() Result {
	invariants.Check(s.m.kv.Revision() >= s.revision, "an entry lowered the revision")
	invariants.Check(s.m.leases.Sequence() >= s.sequence, "an entry lowered the lease sequence")
	invariants.Check(len(s.res.LeaseChanges) == len(s.res.LeaseRevisions), "a lease change has no revision")
	if now := s.m.leases.Sequence(); now != s.sequence {
		s.res.Batch.Put(schema.OwnLease, []byte(lease.SequenceKey), lease.SequenceRow(now))
	}
	if len(s.m.automatic) > 0 {
		s.res.Batch.Put(schema.OwnMeta, []byte(automaticKey), automaticRow(s.m.index, s.m.automatic))
	}
	s.res.Revisions = s.feed.Runs()
	return s.res
}

// raiseLevel records that the state includes a change of the given feature level.
func (s *step) raiseLevel(level feature.Level) {
	if level > s.m.level {
		s.m.level = level
		s.res.Batch.Put(schema.OwnMeta, []byte(schema.OwnMetaFormat), level.Row())
	}
}
