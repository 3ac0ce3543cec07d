package member

import (
	"bytes"
	"slices"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// formerPrefix precedes the RowKey of each member of [List.Former] in schema.OwnMeta. The hash of the database leaves
// out keys that begin with dbformat.RunningHashPrefix.
const formerPrefix = dbformat.RunningHashPrefix + "_member_"

// FormerRow returns the row of FormerBucket that records the ID, name and role of m.
func FormerRow(m Member) (key, value []byte) {
	key, value = Row(Member{ID: m.ID, Name: m.Name, Learner: m.Learner})
	return append([]byte(formerPrefix), key...), value
}

// RecordFormer returns a list in which the removed member m is the former member of its name, and adds the rows
// that store this to b. It ignores a member that never started, which has no name.
func (l *List) RecordFormer(m Member, b *dbformat.Batch) *List {
	if !m.Started() {
		return l
	}
	m = Member{ID: m.ID, Name: m.Name, Learner: m.Learner}
	key, value := FormerRow(m)
	b.Put(schema.OwnMeta, key, value)
	former := slices.Clone(l.former)
	if i := slices.IndexFunc(former, func(other Member) bool { return other.Name == m.Name }); i >= 0 {
		b.Remove(schema.OwnMeta, append([]byte(formerPrefix), RowKey(former[i].ID)...))
		former = slices.Delete(former, i, i+1)
	}
	former = append(former, m)
	slices.SortFunc(former, byID)
	return l.WithFormer(former)
}

// ReadFormer returns the former members in a database, sorted by ID. rows calls fn for each row of a bucket. It
// returns the error of rows, or ErrRow, wrapped.
func ReadFormer(rows func(bucket string, fn func(key, value []byte) error) error) (former []Member, err error) {
	err = rows(schema.OwnMeta, func(key, value []byte) error {
		key, found := bytes.CutPrefix(key, []byte(formerPrefix))
		if !found {
			return nil
		}
		m, err := ParseRow(key, value)
		former = append(former, m)
		return err
	})
	slices.SortFunc(former, byID)
	return former, err
}
