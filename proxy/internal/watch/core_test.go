package watch

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/api"
)

// transcript drives one Core. Each command prints the resulting effects and responses. After "hold"
// the client does not read until "read"; "read n=1" reads one response. Progress requests are
// answered immediately or, after "new manual", by "answer".
type transcript struct {
	core  *Core
	feeds map[string]*Position
	// watches are those that registrations were made for.
	watches              map[uint64]*Watch
	hold, manualProgress bool
}

func TestTranscripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		tr := &transcript{}
		datadriven.RunTest(t, path, tr.run)
	})
}

// Unanswered requests count as backlog. Pending events do not, so the client's next request is
// accepted even when all its watches have events.
func TestEventsAreNoBacklog(t *testing.T) {
	const watches = 5000
	last := uint64(0)
	c := NewCore(DefaultLimits(), unlimited{}, func() uint64 { last++; return last })
	create := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k")}}}
	for range watches {
		c.Request(create)
	}
	require.Equal(t, watches, c.Backlog())
	c.BarrierDone(watches, Barrier{Header: wire.Header{ClusterID: 1, Revision: 9}})
	require.Equal(t, watches, c.Backlog())
	read := func() (responses int) {
		for _, ok := c.Next(); ok; _, ok = c.Next() {
			responses++
		}
		return responses
	}
	require.Equal(t, watches, read())
	change, feed := events(t, "10 k:10"), &Position{}
	for _, r := range c.Take().Register {
		c.Joined(r.Watch, r.ID, 9, feed)
		c.Deliver(r.Watch, r.ID, 9, 10, change)
	}
	require.Zero(t, c.Backlog())
	c.Request(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}})
	c.cancel(0, "")
	require.Equal(t, 2, c.Backlog())
	c.Progress(1, 10)
	require.Equal(t, 2, c.Backlog())
	require.Equal(t, watches-1+2, read())
	require.Zero(t, c.Backlog())
}

type args struct {
	t *testing.T
	d *datadriven.TestData
}

func (a args) int(key string) int64 {
	var v int64
	a.d.MaybeScanArgs(a.t, key, &v)
	return v
}

func (a args) text(key string) []byte {
	var s string
	a.d.MaybeScanArgs(a.t, key, &s)
	if s == "zero" {
		return []byte{0}
	}
	return []byte(s)
}

// barrier is from a quorum, unless the arguments have from=member or from=proxy.
func (a args) barrier() Barrier {
	return Barrier{
		Header: wire.Header{ClusterID: 1, Revision: a.int("rev")}, CompactRevision: a.int("compact"),
		Source: map[string]Source{"member": FromMember, "proxy": FromProxy}[string(a.text("from"))],
	}
}

func (tr *transcript) run(t *testing.T, d *datadriven.TestData) string {
	a := args{t, d}
	c := tr.core
	reg := uint64(a.int("reg"))
	w := cmp.Or(tr.watches[reg], &Watch{})
	switch d.Cmd {
	case "new":
		var last uint64
		limits := DefaultLimits()
		if n := a.int("response"); n > 0 {
			limits = Limits{ResponseBytes: int(n), FragmentBytes: int(n), BufferBytes: int(a.int("buffer"))}
		}
		tr.core = NewCore(limits, unlimited{}, func() uint64 { last++; return last })
		tr.feeds, tr.watches = map[string]*Position{}, map[uint64]*Watch{}
		tr.hold, tr.manualProgress = false, d.HasArg("manual")
		return ""
	case "create":
		req := &pb.WatchCreateRequest{
			WatchId: a.int("id"), Key: a.text("key"), RangeEnd: a.text("end"), StartRevision: a.int("start"),
			Fragment: d.HasArg("fragment"), ProgressNotify: d.HasArg("notify"), PrevKv: d.HasArg("prev"),
		}
		if d.HasArg("noput") {
			req.Filters = append(req.Filters, pb.WatchCreateRequest_NOPUT)
		}
		c.Request(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: req}})
	case "rights":
		readable := api.Range{Key: string(a.text("key")), End: string(a.text("end"))}
		c.SetRights(&Rights{Readable: api.MergeRanges([]api.Range{readable})})
	case "cancel":
		c.Request(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{
			CancelRequest: &pb.WatchCancelRequest{WatchId: a.int("id")},
		}})
	case "progress":
		c.Request(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}})
	case "reached":
		return fmt.Sprint(c.Reached(a.int("rev")))
	case "resumes":
		return fmt.Sprint(c.ResumesAfter(a.int("after")))
	case "answer":
		c.Progress(c.Asked(), a.int("rev"))
	case "barrier":
		n := c.AwaitingBarrier()
		if d.HasArg("n") {
			n = int(a.int("n"))
		}
		c.BarrierDone(n, a.barrier())
	case "check":
		c.Checked(c.AwaitingCheck(), a.barrier())
	case "deliver":
		c.At(time.UnixMilli(a.int("ms")))
		c.Deliver(w, reg, a.int("from"), a.int("to"), events(t, d.Input))
	case "joined":
		c.Joined(w, reg, a.int("to"), tr.feed(a))
	case "live":
		tr.feed(a).Raise(a.int("to"))
	case "broken":
		c.Broken(w, reg)
	case "compacted":
		c.Compacted(w, reg, a.int("at"))
	case "tick":
		c.Tick()
	case "hold":
		tr.hold = true
	case "read":
		if n := int(a.int("n")); n > 0 {
			return tr.output(t, n)
		}
		tr.hold = false
	case "close":
		c.Close()
	default:
		d.Fatalf(t, "unknown command %s", d.Cmd)
	}
	if !tr.manualProgress {
		c.Progress(c.Asked(), 0)
	}
	if tr.hold {
		return tr.output(t, 0)
	}
	return tr.output(t, 100)
}

func (tr *transcript) feed(a args) *Position {
	name := string(a.text("hub"))
	if tr.feeds[name] == nil {
		tr.feeds[name] = &Position{}
	}
	return tr.feeds[name]
}

// events reads lines of "revision key[:bytes]..." into events whose values have so many bytes. A key's prefix
// describes its past: ~ has a previous value, ? has only a previous revision, ^ has only an earlier create
// revision, and - is a deletion with none of these.
func events(t *testing.T, input string) *wire.Events {
	t.Helper()
	var revisions []*feedv1.Revision
	for line := range strings.Lines(input) {
		f := strings.Fields(line)
		r := &feedv1.Revision{}
		_, err := fmt.Sscan(f[0], &r.Revision)
		require.NoError(t, err)
		for _, key := range f[1:] {
			past := key[0]
			key = strings.TrimLeft(key, "~?^-")
			kv := &mvccpb.KeyValue{Key: []byte(key), ModRevision: r.Revision}
			if name, size, ok := strings.Cut(key, ":"); ok {
				var n int
				_, err := fmt.Sscan(size, &n)
				require.NoError(t, err)
				kv.Key, kv.Value = []byte(name), bytes.Repeat([]byte("v"), n)
			}
			if past == '^' {
				kv.CreateRevision = r.Revision - 1
			}
			b, err := proto.Marshal(kv)
			require.NoError(t, err)
			event := &feedv1.Event{Key: kv.Key, Kv: b, Deleted: past == '-'}
			switch past {
			case '~':
				event.PreviousKv = b
			case '?':
				event.PreviousModRevision = r.Revision - 1
			}
			r.Events = append(r.Events, event)
		}
		revisions = append(revisions, r)
	}
	return wire.EncodeEvents(revisions, true, math.MaxInt, nil)
}

// output is what follows, with so many responses at most.
func (tr *transcript) output(t *testing.T, responses int) string {
	t.Helper()
	var b strings.Builder
	for range responses {
		r, ok := tr.core.Next()
		if !ok {
			break
		}
		raw := r.Head.Append(nil)
		for _, part := range r.Parts {
			raw = append(raw, part...)
		}
		require.Less(t, len(raw)-len(r.Head.CancelReason), tr.core.limits.ResponseBytes+64)
		var wr pb.WatchResponse
		require.NoError(t, proto.Unmarshal(raw, &wr))
		b.WriteString(describe(&wr))
	}
	e := tr.core.Take()
	if len(e.Drop) > 0 {
		fmt.Fprintf(&b, "  drop %v\n", e.Drop)
	}
	for _, r := range e.Register {
		tr.watches[r.ID] = r.Watch
		fmt.Fprintf(&b, "  register %d [%q,%q) from %d", r.ID, r.Key, r.End, r.Next)
		if r.NoPut || r.NoDelete || r.PreviousKV {
			fmt.Fprintf(&b, " noput=%v nodelete=%v prev=%v", r.NoPut, r.NoDelete, r.PreviousKV)
		}
		b.WriteString("\n")
	}
	if n := tr.core.Suspended(); n > 0 {
		fmt.Fprintf(&b, "  suspended %d\n", n)
	}
	if n := tr.core.AwaitingBarrier(); n > 0 {
		fmt.Fprintf(&b, "  waiting for a barrier: %d\n", n)
	}
	if tr.core.NeedsQuorum() {
		b.WriteString("  it needs a quorum\n")
	}
	if n := tr.core.AwaitingCheck(); n > 0 {
		fmt.Fprintf(&b, "  waiting for a check: %d\n", n)
	}
	if tr.core.Wanted() {
		b.WriteString("  progress wanted\n")
	}
	return b.String()
}

func describe(wr *pb.WatchResponse) string {
	var b strings.Builder
	fmt.Fprintf(&b, "watch %d header %d", wr.WatchId, wr.Header.Revision)
	if wr.Created {
		b.WriteString(" created")
	}
	if wr.Canceled {
		b.WriteString(" canceled")
	}
	if wr.CompactRevision != 0 {
		fmt.Fprintf(&b, " compact=%d", wr.CompactRevision)
	}
	if wr.CancelReason != "" {
		fmt.Fprintf(&b, " %q", wr.CancelReason)
	}
	if wr.Fragment {
		b.WriteString(" fragment")
	}
	for _, ev := range wr.Events {
		if ev.PrevKv != nil {
			b.WriteString(" ~")
		} else {
			b.WriteString(" ")
		}
		fmt.Fprintf(&b, "%s@%d", ev.Kv.Key, ev.Kv.ModRevision)
	}
	b.WriteString("\n")
	return b.String()
}
