package restore

import (
	"slices"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/automember"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// learnerRows returns rows that record the learners that an operator added to the snapshot's cluster as former members,
// so that automatic membership does not make voters of them. It leaves out those whose names are among members.
func learnerRows(source *store.Foreign, members []member.Member) (rows []store.Row, _ error) {
	var listed []member.Member
	err := source.Rows(schema.Members, func(key, value []byte) error {
		if m, err := member.ParseRow(key, value); err == nil { // a restore does not otherwise need these rows
			listed = append(listed, m)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	former, err := member.ReadFormer(source.Rows)
	if err != nil {
		return nil, err
	}
	known := slices.Concat(members, listed, former) // the first member of a name decides
	for i, m := range known {
		first := slices.IndexFunc(known, func(other member.Member) bool { return other.Name == m.Name })
		if i < len(members) || i != first || !automember.OperatorsLearner(m) {
			continue
		}
		key, value := member.FormerRow(m)
		rows = append(rows, store.Row{Bucket: schema.OwnMeta, Key: key, Value: value})
	}
	return rows, nil
}
