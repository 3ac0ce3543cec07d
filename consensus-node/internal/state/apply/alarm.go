package apply

import (
	"cmp"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// Alarm is one alarm that a member raised.
type Alarm struct {
	Member uint64
	Type   pb.AlarmType
}

// Alarms is an immutable list of the active alarms, sorted by type and member.
type Alarms []Alarm

func compareAlarms(a, b Alarm) int {
	return cmp.Or(cmp.Compare(a.Type, b.Type), cmp.Compare(a.Member, b.Member))
}

// Has reports whether any member has an active alarm of type t.
func (a Alarms) Has(t pb.AlarmType) bool {
	return slices.ContainsFunc(a, func(al Alarm) bool { return al.Type == t })
}

// Fenced reports whether a migration or a promotion has stopped this cluster's writes in favour of another cluster.
func (a Alarms) Fenced() bool {
	return slices.ContainsFunc(a, func(al Alarm) bool { return al.Type == pb.AlarmType_CORRUPT && api.IsFence(al.Member) })
}

// Holds reports whether al is active.
func (a Alarms) Holds(al Alarm) bool { return slices.Contains(a, al) }

// Get returns the alarms of type t, or all alarms if t is NONE.
func (a Alarms) Get(t pb.AlarmType) []*pb.AlarmMember {
	var out []*pb.AlarmMember
	for _, al := range a {
		if t == pb.AlarmType_NONE || al.Type == t {
			out = append(out, al.proto())
		}
	}
	return out
}

func (a Alarm) proto() *pb.AlarmMember { return &pb.AlarmMember{MemberID: a.Member, Alarm: a.Type} }

func (a Alarm) row() []byte {
	key, _ := proto.MarshalOptions{Deterministic: true}.Marshal(a.proto()) // cannot fail: it has only numbers
	return key
}

// AlarmCommand returns the command that applies an alarm request.
func AlarmCommand(request *pb.AlarmRequest) *journalv1.Command {
	data, _ := proto.Marshal(request) // cannot fail: it has only numbers
	return &journalv1.Command{Command: &journalv1.Command_Alarm{Alarm: data}}
}

func parseAlarm(key []byte) (Alarm, error) {
	var m pb.AlarmMember
	if err := proto.Unmarshal(key, &m); err != nil {
		return Alarm{}, fmt.Errorf("apply: alarm %x: %w", key, err)
	}
	return Alarm{Member: m.MemberID, Type: m.Alarm}, nil
}

// alarm applies an alarm request. As in etcd, the response lists the alarm that the request
// activated (even if it was already active) or deactivated.
func (s *step) alarm(req *pb.AlarmRequest) (Outcome, error) {
	m, al := s.m, Alarm{Member: req.MemberID, Type: req.Alarm}
	resp := &pb.AlarmResponse{Header: s.header()}
	at, active := slices.BinarySearchFunc(m.alarms, al, compareAlarms)
	switch {
	case req.Action == pb.AlarmRequest_GET:
		resp.Alarms = m.alarms.Get(req.Alarm)
	case req.Alarm == pb.AlarmType_NONE:
	case req.Action == pb.AlarmRequest_ACTIVATE:
		if !active {
			m.alarms = slices.Insert(slices.Clone(m.alarms), at, al)
			s.res.Batch.Put(schema.Alarm, al.row(), nil)
		}
		// A client takes over an automatic alarm by raising it, but the cluster never takes over a client's.
		s.setAutomatic(al, IsAutomatic(req) && (!active || m.automatic.Holds(al)))
		resp.Alarms = []*pb.AlarmMember{al.proto()}
	case req.Action == pb.AlarmRequest_DEACTIVATE && active:
		m.alarms = slices.Delete(slices.Clone(m.alarms), at, at+1)
		s.res.Batch.Remove(schema.Alarm, al.row())
		s.setAutomatic(al, false)
		resp.Alarms = []*pb.AlarmMember{al.proto()}
	}
	return s.answered(resp, resp.Header), nil
}
