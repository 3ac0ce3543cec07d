package app

import (
	"context"
	"maps"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/consensus-node/internal/peers"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/network/peerauth"
)

// exchangeTokens returns the store of the other members' tokens, and gives it to the guard of the peer port.
func (n *Node) exchangeTokens() *peers.Tokens {
	guard := n.deps.Network.Guard()
	tokens := &peers.Tokens{MemberID: n.memberID, Own: guard.Token(), Members: n.knownMembers, Addresses: n.addresses}
	guard.SetMembers(tokens)
	return tokens
}

// knownMembers returns the applied member list. Until that lists this member, it is empty or out of date. The members
// that this one has started with then count too, and those that announce one of its configured peer URLs.
func (n *Node) knownMembers() []member.Member {
	list := n.views.Members()
	if _, listed := list.Get(n.memberID); listed {
		return list.Members()
	}
	members, configured := slices.Concat(list.Members(), n.disk.Initial), n.cfg.initialPeerURLs()
	for _, id := range n.addresses.Members(list) {
		announced := member.Member{ID: id}
		if slices.ContainsFunc(n.addresses.Of(announced), func(url string) bool { return slices.Contains(configured, url) }) {
			members = append(members, announced)
		}
	}
	return members
}

// checkPorts returns FailedPrecondition if a process of the cluster has a port that would bypass auth. One that
// does not answer now exits when it learns that auth is enabled.
func (n *Node) checkPorts(ctx context.Context) error {
	own, err := n.server.Topology()
	if err != nil {
		return err
	}
	others := n.client.Topologies(ctx, peers.PeerURLs(n.connectedMembers(), n.memberID))
	restriction := peerauth.Restriction{Auth: true, Authorities: n.deps.Network.Guard().Restriction().Authorities}
	if err := restriction.CheckCluster(append(slices.Collect(maps.Values(others)), own)...); err != nil {
		return status.Error(codes.FailedPrecondition, "auth cannot be enabled: "+err.Error())
	}
	return nil
}

func (n *Node) connectedMembers() []member.Member {
	return slices.DeleteFunc(slices.Clone(n.views.Members().Members()), func(m member.Member) bool {
		return n.transport.ActiveSince(m.ID).IsZero()
	})
}

// checkInitialAuth returns an error of kind failure.Config if a port of this process would keep it from enabling auth.
func (c *Config) checkInitialAuth(guard *peerauth.Guard) error {
	restriction := peerauth.Restriction{Auth: c.Auth.rootPassword != "", Authorities: guard.Restriction().Authorities}
	if err := restriction.Check("this process", guard.OpenPorts()); err != nil {
		return failure.Wrap(failure.Config, "an initial root password is set", err)
	}
	return nil
}

// stopIfExposed ends the process once it knows that a port of its own bypasses a restriction of clients.
func (n *Node) stopIfExposed(ctx context.Context) error {
	return n.deps.Network.Guard().StopIfExposed(ctx, n.machine.Readable)
}

// reportAuth passes the auth version to the guard of the peer port, which the bus asks too.
func (n *Node) reportAuth() {
	if state := n.views.Auth(); state != nil {
		n.deps.Network.Guard().SawAuth(state.Version())
	}
}
