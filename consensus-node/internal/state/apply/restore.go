package apply

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/auth"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/feature"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/lease"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/migration"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// Rows of the meta bucket in which the store keeps a Batch's Index and Term.
const (
	ConsistentIndexKey = "consistent_index"
	TermKey            = "term"
)

// ErrRow is wrapped by errors for malformed rows, which indicate a corrupt database.
var ErrRow = errors.New("apply: malformed row")

// Loader reads the data stored by batches from a single transaction.
type Loader interface {
	// Visit calls fn for every key space change in revision order. kv is not used after fn
	// returns.
	Visit(fn func(rev mvcc.Revision, tombstone bool, kv *mvccpb.KeyValue) error) error
	// VisitIndex does the work of Visit for mvcc.Loader.AddIndexed if the database has a faster way, and reports
	// whether it did.
	VisitIndex(fn func(rev mvcc.Revision, tombstone bool, kv *mvccpb.KeyValue)) (bool, error)
	// Rows calls fn for every row of bucket in key order. A missing bucket has no rows. key and
	// value are not used after fn returns.
	Rows(bucket string, fn func(key, value []byte) error) error
}

// Restore rebuilds a Machine from a database. It returns an error if the database is unreadable or
// corrupt.
func Restore(l Loader) (*Machine, error) {
	m := New()
	scheduled, err := m.restoreMeta(l)
	if err != nil {
		return nil, err
	}
	keys := mvcc.NewLoader(max(scheduled, m.finished))
	indexed, err := l.VisitIndex(keys.AddIndexed)
	if err == nil && !indexed {
		err = l.Visit(keys.Add)
	}
	if err != nil {
		return nil, fmt.Errorf("apply: restoring the key space: %w", err)
	}
	m.kv = keys.State()
	for _, restore := range []func(Loader) error{
		m.restoreLeases, m.restoreMembers, m.restoreAlarms, m.restoreAuth, m.restoreImport, m.restoreLevel,
	} {
		if err := restore(l); err != nil {
			return nil, err
		}
	}
	return m, nil
}

func (m *Machine) restoreMeta(l Loader) (scheduled int64, err error) {
	scheduled = -1
	err = l.Rows(schema.Meta, func(key, value []byte) (err error) {
		switch string(key) {
		case ConsistentIndexKey:
			m.index, err = parseUint64(key, value)
		case TermKey:
			m.term, err = parseUint64(key, value)
		case schema.MetaScheduledCompact:
			scheduled, err = parseCompact(key, value)
		case schema.MetaFinishedCompact:
			m.finished, err = parseCompact(key, value)
		}
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("apply: restoring %s: %w", schema.Meta, err)
	}
	return scheduled, nil
}

func parseUint64(key, value []byte) (uint64, error) {
	if len(value) != 8 {
		return 0, fmt.Errorf("%w: %s has %d bytes", ErrRow, key, len(value))
	}
	return binary.BigEndian.Uint64(value), nil
}

func parseCompact(key, value []byte) (int64, error) {
	rev, _, err := mvcc.ParseBucketKey(value)
	if err != nil {
		return 0, fmt.Errorf("%w: %s: %w", ErrRow, key, err)
	}
	return rev.Main, nil
}

func (m *Machine) restoreLeases(l Loader) error {
	load := lease.Load{Keys: m.kv.Leased}
	err := l.Rows(schema.Lease, func(key, value []byte) error {
		row, err := lease.ParseRow(key, value)
		load.Leases = append(load.Leases, row)
		return err
	})
	if err != nil {
		return fmt.Errorf("apply: restoring the leases: %w", err)
	}
	err = l.Rows(schema.OwnLease, func(key, value []byte) (err error) {
		switch string(key) {
		case lease.SequenceKey:
			load.Sequence, err = lease.ParseSequence(value)
		case lease.ViewKey:
			load.LeaseMembership, err = lease.ParseView(value)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("apply: restoring the lease sequence and lease-service membership: %w", err)
	}
	m.leases = lease.Restore(load)
	return nil
}

func (m *Machine) restoreMembers(l Loader) error {
	members, err := member.Read(l.Rows)
	if err != nil {
		return fmt.Errorf("apply: restoring the members: %w", err)
	}
	removed, err := member.ReadRemoved(l.Rows)
	if err != nil {
		return fmt.Errorf("apply: restoring the removed members: %w", err)
	}
	var version member.Version
	err = l.Rows(schema.Cluster, func(key, value []byte) (err error) {
		if string(key) == member.VersionKey {
			version, err = member.ParseVersion(string(value))
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("apply: restoring the cluster version: %w", err)
	}
	former, err := member.ReadFormer(l.Rows)
	if err != nil {
		return fmt.Errorf("apply: restoring the former members: %w", err)
	}
	m.members = member.NewList(members, removed, version).WithFormer(former)
	return nil
}

func (m *Machine) restoreAlarms(l Loader) error {
	err := l.Rows(schema.Alarm, func(key, _ []byte) error {
		al, err := parseAlarm(key)
		m.alarms = append(m.alarms, al)
		return err
	})
	if err != nil {
		return fmt.Errorf("apply: restoring the alarms: %w", err)
	}
	slices.SortFunc(m.alarms, compareAlarms)
	automatic, err := readAutomatic(l.Rows, m.index)
	if err != nil {
		return fmt.Errorf("apply: restoring the automatic alarms: %w", err)
	}
	for _, al := range automatic {
		if m.alarms.Holds(al) { // a tool may have deleted the alarm
			m.automatic = append(m.automatic, al)
		}
	}
	return nil
}

func (m *Machine) restoreAuth(l Loader) (err error) {
	m.auth, err = auth.Restore(l.Rows)
	return err
}

func (m *Machine) restoreImport(l Loader) (err error) {
	m.imports, err = migration.Restore(l.Rows)
	return err
}

func (m *Machine) restoreLevel(l Loader) error {
	return l.Rows(schema.OwnMeta, func(key, value []byte) (err error) {
		if string(key) == schema.OwnMetaFormat {
			m.level, err = feature.Parse(value, m.supported)
		}
		return err
	})
}
