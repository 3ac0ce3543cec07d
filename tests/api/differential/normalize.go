package differential

import (
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Normalize applies the per-field rules of MustDiffer to a response and changes nothing else.
func Normalize(message proto.Message) {
	walk(message.ProtoReflect(), fields(func(e Exception) bool { return e.blur != nil }),
		func(e Exception, m protoreflect.Message, field protoreflect.FieldDescriptor) { e.blur(m, field) })
}

// walk calls fn for each set field in named, visiting nested messages first.
func walk(m protoreflect.Message, named map[string]Exception, fn func(Exception, protoreflect.Message, protoreflect.FieldDescriptor)) {
	m.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		switch {
		case field.IsList() && field.Message() != nil:
			for i := range value.List().Len() {
				walk(value.List().Get(i).Message(), named, fn)
			}
		case field.Message() != nil && !field.IsMap():
			walk(value.Message(), named, fn)
		}
		if e, ok := named[fieldName(field)]; ok {
			fn(e, m, field)
		}
		return true
	})
}

// clocks holds a Pair's timing data: the latency of lease calls, and when each revision was
// current.
type clocks struct {
	slowest time.Duration
	heads   []headAt
	short   map[int64]time.Time // grant times of leases that are shorter than a run
}

// headAt is a revision and the time at which it became current.
type headAt struct {
	revision int64
	at       time.Time
}

// Equal reports whether Holdfast's and etcd's normalized outcomes of a request match.
func Equal(op Op, ours, etcds Outcome, c *clocks) bool {
	same := func() bool {
		return ours.Code == etcds.Code && ours.Text == etcds.Text && (ours.Response == nil) == (etcds.Response == nil) &&
			(ours.Response == nil || proto.Equal(ours.Response, etcds.Response))
	}
	if same() {
		return true
	}
	if ours.Response != nil {
		ours.Response = proto.Clone(ours.Response)
	}
	for _, e := range MustDiffer() {
		if e.allow != nil && (e.allow(c, op, ours, etcds) || same()) {
			return true
		}
	}
	return false
}

// note records the timing of etcd's response.
func (c *clocks) note(op Op, etcds Outcome, took time.Duration) {
	now := time.Now()
	switch r := op.Request.(type) {
	case *pb.LeaseGrantRequest:
		c.slowest = max(c.slowest, took)
		if granted, ok := etcds.Response.(*pb.LeaseGrantResponse); ok && r.GetTTL() < longTTLS {
			c.short[granted.GetID()] = now.Add(-took)
		}
	case *pb.LeaseKeepAliveRequest, *pb.LeaseTimeToLiveRequest:
		c.slowest = max(c.slowest, took)
	}
	head := revisionOf(etcds)
	if len(c.heads) == 0 || head > c.heads[len(c.heads)-1].revision {
		c.heads = append(c.heads, headAt{head, now})
	}
	for len(c.heads) > 1 && now.Sub(c.heads[1].at) > headerLag {
		c.heads = c.heads[1:] // superseded for longer than headerLag
	}
}

func (c *clocks) oldestHead() int64 {
	if len(c.heads) == 0 {
		return 0
	}
	return c.heads[0].revision
}

// headerOf returns the response header, or nil if there is none.
func headerOf(o Outcome) *pb.ResponseHeader {
	if m, ok := o.Response.(interface{ GetHeader() *pb.ResponseHeader }); ok && o.Response != nil {
		return m.GetHeader()
	}
	return nil
}

func revisionOf(o Outcome) int64 { return headerOf(o).GetRevision() }

// drawnIDs maps one system's server-chosen member and lease IDs to the other's.
type drawnIDs map[uint64]uint64

// inRequest translates the lease and member IDs in a request. inResponse does the same for the
// response fields that MustDiffer marks as drawn.
func (ids drawnIDs) inRequest(message proto.Message) {
	ids.translate(message, map[string]Exception{
		"LeaseRevokeRequest.ID": {}, "LeaseKeepAliveRequest.ID": {}, "LeaseTimeToLiveRequest.ID": {}, "LeaseGrantRequest.ID": {},
		"MemberRemoveRequest.ID": {}, "MemberUpdateRequest.ID": {}, "MemberPromoteRequest.ID": {}, "MoveLeaderRequest.targetID": {},
	})
}

func (ids drawnIDs) inResponse(message proto.Message) {
	ids.translate(message, fields(func(e Exception) bool { return e.drawn }))
}

func (ids drawnIDs) translate(message proto.Message, named map[string]Exception) {
	if len(ids) == 0 {
		return
	}
	walk(message.ProtoReflect(), named, func(_ Exception, m protoreflect.Message, field protoreflect.FieldDescriptor) {
		if field.Kind() == protoreflect.Uint64Kind {
			if other, ok := ids[m.Get(field).Uint()]; ok {
				m.Set(field, protoreflect.ValueOfUint64(other))
			}
		} else if other, ok := ids[uint64(m.Get(field).Int())]; ok {
			m.Set(field, protoreflect.ValueOfInt64(int64(other)))
		}
	})
}
