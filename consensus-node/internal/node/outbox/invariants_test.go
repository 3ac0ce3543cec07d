//go:build invariants || race

package outbox_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node/outbox"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/packed"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
)

func TestChangesMustBeContiguous(t *testing.T) {
	for name, c := range map[string]struct {
		next   outbox.State
		runs   []packed.Run
		leases []*feedv1.LeaseChange
	}{
		"a gap":                  {next: outbox.State{Head: 8}, runs: revisions(7, 8, 10)},
		"an overlap":             {next: outbox.State{Head: 6}, runs: revisions(5, 6, 10)},
		"a missing revision":     {next: outbox.State{Head: 8}, runs: revisions(6, 7, 10)},
		"a missing lease change": {next: outbox.State{Head: 5, LeaseSequence: 1}},
		"a wrong lease change": {
			next: outbox.State{Head: 5, LeaseSequence: 1}, leases: []*feedv1.LeaseChange{{Sequence: 2}},
		},
	} {
		ring := outbox.NewRing(outbox.State{Head: 5}, 1000)
		require.Panics(t, func() { ring.Append(c.next, c.runs, c.leases) }, name)
	}
}
