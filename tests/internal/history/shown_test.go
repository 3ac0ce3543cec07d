package history

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestAReadMustCoverWhatAnyClientWasShown(t *testing.T) {
	read := func(call, ret time.Duration, revision int64, serializable bool) Op {
		op := at(call, ret)
		op.Outcome, op.Response.Revision = Done, revision
		op.Request = Request{Serializable: serializable, Then: []Action{{Kind: Range, Key: "a"}}}
		return op
	}
	written := at(10, 20)
	written.Outcome, written.Request, written.Response.Revision = Done, Request{Then: []Action{put("a", "1")}}, 5
	for name, shown := range map[string]struct {
		ops      []Op
		delivery Delivery
	}{
		"a response":              {ops: []Op{written}},
		"a serializable read":     {ops: []Op{read(10, 20, 5, true)}},
		"an event":                {delivery: Delivery{At: 20 * ms, Revision: 5, Events: []Event{{Mod: 5}}}},
		"a progress notification": {delivery: Delivery{At: 20 * ms, Revision: 5, Bookmark: true}},
	} {
		w := &Watch{}
		w.Add(shown.delivery)
		check := func(op Op) []Violation { return checkShown(append([]Op{op}, shown.ops...), []*Watch{w}) }
		require.Len(t, check(read(21, 30, 4, false)), 1, name)
		require.Empty(t, check(read(21, 30, 5, false)), name)
		require.Empty(t, check(read(19, 30, 4, false)), "%s: a concurrent read", name)
		require.Empty(t, check(read(21, 30, 4, true)), "%s: a serializable read", name)
	}
}
