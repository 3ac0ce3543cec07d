package follow_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/cli/internal/follow"
)

// following runs a follower and yields one line for each record.
type following struct {
	lines chan string
	ended chan error
}

func start(t *testing.T, source *fakeSource, from follow.State) following {
	t.Helper()
	from.Auth = &follow.Auth{}
	follower := follow.New(source.serve(t), from, follow.Options{LeaseInterval: time.Millisecond})
	f := following{make(chan string), make(chan error, 1)}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	go func() {
		defer close(f.lines)
		f.ended <- follower.Run(ctx, func(r follow.Record) error {
			select {
			case f.lines <- describe(r):
			case <-ctx.Done():
			}
			return nil
		})
	}()
	t.Cleanup(func() {
		cancel()
		for range f.lines { // waits for Run
		}
	})
	return f
}

func describe(r follow.Record) string {
	switch r.Kind {
	case follow.KindRevision:
		line := fmt.Sprint("revision ", r.Revision)
		for _, event := range r.Events {
			line += " " + string(event.GetKv().GetKey())
		}
		return line
	case follow.KindGrant:
		return fmt.Sprint("grant ", r.Lease)
	case follow.KindRevoke:
		return fmt.Sprint("revoke ", r.Lease.ID)
	default:
		return "progress"
	}
}

// expect reads the next lines, and skips progress records that are not expected.
func (f following) expect(t *testing.T, lines ...string) {
	t.Helper()
	for _, want := range lines {
		got := <-f.lines
		for got == "progress" && want != got {
			got = <-f.lines
		}
		require.Equal(t, want, got)
	}
}

func (f following) end(t *testing.T) error {
	t.Helper()
	for line := range f.lines {
		require.Equal(t, "progress", line)
	}
	return <-f.ended
}

func TestRevisionsStayWholeAcrossReconnects(t *testing.T) {
	source := &fakeSource{clusterID: 1, breakAfter: 3}
	source.put(0, "a")
	source.put(0, "b", "c", "d")
	source.put(0, "e")
	start(t, source, follow.State{Revision: 1}).expect(t, "revision 2 a", "revision 3 b c d", "revision 4 e", "progress")
}

func TestLeasesSurroundTheirKeys(t *testing.T) {
	source := &fakeSource{clusterID: 1, leases: map[int64]int64{7: 30}}
	source.put(7, "a")
	source.put(8, "b")
	source.put(0, "b")
	f := start(t, source, follow.State{Revision: 1})
	f.expect(t, "grant {7 30 false}", "revision 2 a", "grant {8 60 true}", "revision 3 b", "revision 4 b", "revoke 8")
	source.change(func() { source.leases[9] = 5 })
	f.expect(t, "grant {9 5 false}")
	source.change(func() { source.unlisted = true })
	f.expect(t, "progress", "progress", "progress")
	source.change(func() { delete(source.leases, 9) })
	f.expect(t, "revoke 9")
}

func TestEndsWhenHistoryCannotContinue(t *testing.T) {
	for name, c := range map[string]struct {
		from follow.State
		want error
		text string
	}{
		"compacted":      {follow.State{ClusterID: 1, Revision: 2}, follow.ErrCompacted, "at revision 2 and the source compacted at 3"},
		"other cluster":  {follow.State{ClusterID: 2, Revision: 3}, follow.ErrDiverged, "cluster ID changed from 2 to 1"},
		"went back":      {follow.State{ClusterID: 1, Revision: 9}, follow.ErrDiverged, "went back from 9 to 4"},
		"other contents": {follow.State{ClusterID: 1, Revision: 3, Digest: 99}, follow.ErrDiverged, "revision 3 has other contents"},
	} {
		t.Run(name, func(t *testing.T) {
			source := &fakeSource{clusterID: 1, compacted: 3}
			for range 3 {
				source.put(0, "a")
			}
			err := start(t, source, c.from).end(t)
			require.ErrorIs(t, err, c.want)
			require.ErrorContains(t, err, c.text)
		})
	}
}

// revision2 returns an event for each key: a deletion if it begins with a minus sign, and otherwise a put.
func revision2(keys ...string) (events []*mvccpb.Event) {
	for _, key := range keys {
		event := &mvccpb.Event{Kv: &mvccpb.KeyValue{Key: []byte(key), ModRevision: 2}}
		if key[0] == '-' {
			event.Type = mvccpb.Event_DELETE
		}
		events = append(events, event)
	}
	return events
}

func TestDeletionsCountUnlessCompacted(t *testing.T) {
	for name, c := range map[string]struct {
		copied, source []*mvccpb.Event
		compacted      int64
		want           error
	}{
		"same":                 {revision2("-a", "b"), revision2("-a", "b"), 0, nil},
		"other deletion":       {revision2("-a"), revision2("-b"), 0, follow.ErrDiverged},
		"missing deletion":     {revision2("-a", "b"), revision2("b"), 0, follow.ErrDiverged},
		"compacted deletion":   {revision2("-a", "b"), revision2("b"), 2, nil},
		"compacted revision":   {revision2("-a"), nil, 2, nil},
		"compacted, other put": {revision2("-a", "b"), revision2("c"), 2, follow.ErrDiverged},
	} {
		t.Run(name, func(t *testing.T) {
			source := &fakeSource{clusterID: 1, compacted: c.compacted, history: [][]*mvccpb.Event{c.source}}
			from := follow.State{ClusterID: 1, Revision: 2, Digest: follow.Digest(c.copied)}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			_, err := source.serve(t).Check(ctx, from)
			require.ErrorIs(t, err, c.want)
			source.put(0, "next")
			if f := start(t, source, from); c.want == nil {
				f.expect(t, "revision 3 next")
			} else {
				require.ErrorIs(t, f.end(t), c.want)
			}
		})
	}
}
