package cluster

import (
	"errors"
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/cluster/generation"
)

var (
	errNoNode      = errors.New("not the peer port of a Holdfast node")
	errOtherMember = errors.New("another member answers at this address")
)

// Check closes the network connection to an address if err shows that the wrong process answers there,
// so that the next Get resolves the name again. A name can briefly resolve to an old address, and a
// connection to the process that has it now would never break. err must come from a method that the
// right process implements.
func (p *Pool) Check(address string, err error) {
	if wrongProcess(err) {
		p.evict(func(other string, _ bool) bool {
			_, remote := p.conns[other].(networkConn)
			return remote && other == address
		})
	}
}

func wrongProcess(err error) bool {
	_, otherGeneration := errors.AsType[*otherGenerationError](err)
	return otherGeneration || errors.Is(err, errNoNode) || errors.Is(err, errOtherMember) ||
		errors.Is(err, generation.ErrOtherGeneration) || status.Code(err) == codes.Unimplemented
}

// identify returns errOtherMember if both the known member list and the report's own assign the address to
// other members than the sender. Either list alone may be out of date.
func (s *State) identify(address string, report *consensusv1.Topology) error {
	if report.GetMemberId() == 0 {
		return nil
	}
	for _, list := range []*consensusv1.Topology{s.list, report} {
		var holders []uint64
		for _, m := range list.GetMembers() {
			if slices.ContainsFunc(urlsOf(m), func(url string) bool { return dialEndpoint(url).Address == address }) {
				holders = append(holders, m.GetId())
			}
		}
		if list != nil && len(holders) == 0 || slices.Contains(holders, report.GetMemberId()) {
			return nil
		}
	}
	return fmt.Errorf("%w: %016x; check what its host name resolves to", errOtherMember, report.GetMemberId())
}
