package segment

import (
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/cli/internal/follow"
)

// A body is a sequence of two kinds of field: a number, which is a signed varint, and a string, which
// is a number followed by that many bytes.

type writer []byte

func (w *writer) numbers(numbers ...int64) {
	for _, n := range numbers {
		*w = binary.AppendVarint(*w, n)
	}
}

func (w *writer) flag(set bool) {
	if set {
		w.numbers(1)
	} else {
		w.numbers(0)
	}
}

func (w *writer) bytes(b []byte) {
	w.numbers(int64(len(b)))
	*w = append(*w, b...)
}

func (s *Segment) appendBody(to []byte) []byte {
	w := writer(to)
	if s.State != nil {
		w.numbers(int64(s.State.Digest), int64(len(s.State.Leases)))
		for _, id := range slices.Sorted(maps.Keys(s.State.Leases)) {
			w.numbers(id, s.State.Leases[id])
		}
		w.auth(s.State.Auth)
	}
	var previous int64
	for _, r := range s.Records {
		w.numbers(int64(r.Kind), r.Time.UnixNano()-previous)
		switch previous = r.Time.UnixNano(); r.Kind {
		case follow.KindRevision:
			w.flag(r.Revokes)
			w.events(r.Events)
		case follow.KindGrant:
			w.numbers(r.Lease.ID, r.Lease.TTL)
			w.flag(r.Lease.Estimated)
		case follow.KindRevoke:
			w.numbers(r.Lease.ID)
		case follow.KindAuth:
			w.auth(r.Auth)
		case follow.KindProgress:
			panic("segment: a progress record cannot be stored")
		}
	}
	return w
}

func (w *writer) events(events []*mvccpb.Event) {
	w.numbers(int64(len(events)))
	for _, event := range events {
		kv, deleted := event.GetKv(), event.GetType() == mvccpb.Event_DELETE
		w.flag(deleted)
		w.bytes(kv.GetKey())
		if !deleted {
			w.bytes(kv.GetValue())
			w.numbers(kv.GetCreateRevision(), kv.GetVersion(), kv.GetLease())
		}
	}
}

func (w *writer) auth(a *follow.Auth) {
	for _, rows := range [][]follow.Row{a.Settings, a.Users, a.Roles} {
		w.numbers(int64(len(rows)))
		for _, row := range rows {
			w.bytes(row.Key)
			w.bytes(row.Value)
		}
	}
}

// reader reads fields. After the first malformed one it returns zeros, so callers check once.
type reader struct {
	rest   []byte
	failed bool
}

func (r *reader) fail() { r.rest, r.failed = nil, true }

func (r *reader) number() int64 {
	n, size := binary.Varint(r.rest)
	if size <= 0 {
		r.fail()
		return 0
	}
	r.rest = r.rest[size:]
	return n
}

func (r *reader) flag() bool { return r.number() != 0 }

// count reads the length of a string or list. Each element takes at least one byte.
func (r *reader) count() int {
	n := r.number()
	if n < 0 || n > int64(len(r.rest)) {
		r.fail()
		return 0
	}
	return int(n)
}

func (r *reader) bytes() (b []byte) {
	if n := r.count(); n > 0 {
		b, r.rest = r.rest[:n:n], r.rest[n:]
	}
	return b
}

func (r *reader) key() []byte {
	key := r.bytes()
	if key == nil {
		r.fail()
	}
	return key
}

func (s *Segment) parseBody(body []byte) error {
	r := &reader{rest: body}
	if s.StateSequence == s.Sequence {
		s.State = &follow.State{ClusterID: s.ClusterID, Revision: s.AfterRevision, Digest: uint64(r.number()), Leases: map[int64]int64{}}
		for n := r.count(); n > 0 && !r.failed; n-- {
			id := r.number()
			s.State.Leases[id] = r.number()
		}
		s.State.Auth = r.auth()
	}
	revision, now := s.AfterRevision, int64(0)
	for len(r.rest) > 0 {
		kind := r.number()
		now += r.number()
		record := follow.Record{Kind: follow.Kind(kind), Time: time.Unix(0, now)}
		switch kind {
		case int64(follow.KindRevision):
			revision++
			record.Revokes, record.Events = r.flag(), r.events(revision)
		case int64(follow.KindGrant):
			record.Lease = follow.Lease{ID: r.number(), TTL: r.number(), Estimated: r.flag()}
		case int64(follow.KindRevoke):
			record.Lease.ID = r.number()
		case int64(follow.KindAuth):
			record.Auth = r.auth()
		default:
			r.fail()
		}
		record.Revision = revision
		s.Records = append(s.Records, record)
	}
	if r.failed || revision != s.LastRevision {
		return damaged("its records are malformed near revision %d", revision)
	}
	return nil
}

func (r *reader) events(revision int64) (events []*mvccpb.Event) {
	for n := r.count(); n > 0 && !r.failed; n-- {
		event := &mvccpb.Event{Kv: &mvccpb.KeyValue{ModRevision: revision}}
		kv, deleted := event.GetKv(), r.flag()
		if kv.Key = r.key(); deleted {
			event.Type = mvccpb.Event_DELETE
		} else {
			kv.Value, kv.CreateRevision, kv.Version, kv.Lease = r.bytes(), r.number(), r.number(), r.number()
		}
		events = append(events, event)
	}
	if events == nil {
		r.fail()
	}
	return events
}

func (r *reader) auth() *follow.Auth {
	return &follow.Auth{Settings: r.rows(), Users: r.rows(), Roles: r.rows()}
}

func (r *reader) rows() (rows []follow.Row) {
	for n := r.count(); n > 0 && !r.failed; n-- {
		rows = append(rows, follow.Row{Key: r.key(), Value: r.bytes()})
	}
	return rows
}
