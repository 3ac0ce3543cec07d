// Package consensusv1 is what consensus nodes and the other services say to each other.
package consensusv1

import "strings"

// MovePayloads tells the codec that the responses are only passed on; see its Carrier.
func (b *AnswerBatch) MovePayloads(move func([]byte) []byte) {
	if b.Hello != nil {
		b.Hello.Name = strings.Clone(b.Hello.Name)
	}
	for _, a := range b.Answers {
		a.Response, a.Message = move(a.Response), strings.Clone(a.Message)
	}
}

// MovePayloads tells the codec that the response is only passed on; see its Carrier.
func (p *StreamPart) MovePayloads(move func([]byte) []byte) { p.Response = move(p.Response) }
