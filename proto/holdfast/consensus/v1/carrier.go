// Package consensusv1 is the protocol between consensus nodes and the other services.
package consensusv1

import "strings"

// MovePayloads implements the codec's Carrier: the responses are forwarded without being decoded.
func (b *AnswerBatch) MovePayloads(move func([]byte) []byte) {
	if b.Hello != nil {
		b.Hello.Name = strings.Clone(b.Hello.Name)
	}
	for _, a := range b.Answers {
		a.Response, a.Message = move(a.Response), strings.Clone(a.Message)
		a.Stages.cloneStrings()
	}
}

func (s *Stage) cloneStrings() {
	if s == nil {
		return
	}
	s.Name, s.Outcome = strings.Clone(s.Name), strings.Clone(s.Outcome)
	for _, child := range s.Children {
		child.cloneStrings()
	}
}

// MovePayloads implements the codec's Carrier: the response is forwarded without being decoded.
func (p *StreamPart) MovePayloads(move func([]byte) []byte) {
	p.Response = move(p.Response)
	if p.Rest != nil { // proto.Clone would share the strings
		encoded, _ := p.Rest.MarshalVT() // it cannot fail, and neither can decoding the result
		p.Rest = &Call{}
		_ = p.Rest.UnmarshalVTUnsafe(encoded)
	}
}
