package stage

import (
	"cmp"
	"slices"
	"time"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// Trailer is the gRPC trailer in which a node sends the stages of a call with a streamed response.
const Trailer = "holdfast-stages-bin"

// Encode returns the message for a node's settled stage. Children without a member get that of s.
func (s *Stage) Encode() *consensusv1.Stage { return s.encode(s.Start, s.Member) }

func (s *Stage) encode(arrival Time, self uint64) *consensusv1.Stage {
	m := &consensusv1.Stage{
		Name: s.Name, Member: cmp.Or(s.Member, self), StartNs: int64(s.Start - arrival), DurationNs: int64(s.Duration()),
		Outcome: s.Outcome, Repeats: uint32(s.Repeats), Unneeded: s.Unneeded,
	}
	m.Children = slices.Grow(m.Children, len(s.Children))
	for i := range s.Children {
		m.Children = append(m.Children, s.Children[i].encode(arrival, self))
	}
	return m
}

// Decode returns the stages of a call that was sent to a node, and whose stages m were received, at
// the given times. The time that the node does not account for is Transit, half in each direction.
// m may be nil.
func Decode(m *consensusv1.Stage, sent, received Time) []Stage {
	if m == nil {
		return nil
	}
	transit := max(0, received.Sub(sent)-time.Duration(m.GetDurationNs()))
	inNode := decode(m, sent.Add(transit/2))
	return []Stage{
		{Name: Transit, Member: m.GetMember(), Start: sent, End: inNode.Start},
		inNode,
		{Name: Transit, Member: m.GetMember(), Start: inNode.End, End: received},
	}
}

func decode(m *consensusv1.Stage, arrival Time) Stage {
	start := arrival + Time(m.GetStartNs())
	s := Stage{
		Name: m.GetName(), Member: m.GetMember(), Start: start, End: start + Time(m.GetDurationNs()),
		Outcome: m.GetOutcome(), Repeats: int(m.GetRepeats()), Unneeded: m.GetUnneeded(), Service: NodeService,
	}
	s.Children = slices.Grow(s.Children, len(m.GetChildren()))
	for _, child := range m.GetChildren() {
		s.Children = append(s.Children, decode(child, arrival))
	}
	return s
}
