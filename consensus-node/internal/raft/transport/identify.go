package transport

import (
	"context"
	"fmt"

	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/feature"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	"github.com/holdfastdb/holdfast/services/base/version"
)

// RunningHash returns the running hash that member id reports at one of urls. It works before AddPeer,
// and does not pass the report to the Witness.
func (t *Transport) RunningHash(ctx context.Context, id uint64, urls []string) (*peerv1.History, error) {
	targets, err := parseTargets(urls)
	for _, to := range targets {
		conn, dialErr := t.cfg.dial(to)
		if dialErr != nil {
			return nil, dialErr
		}
		var who *peerv1.IdentifyResponse
		who, err = (&peer{id: id, cfg: &t.cfg}).ask(ctx, peerv1.NewPeerClient(conn), to)
		if _ = conn.Close(); err == nil {
			return who.GetHistory(), nil
		}
	}
	return nil, err
}

// identify verifies that the address belongs to the member, so that no message is sent to the wrong
// one, that the member's release is supported, and that the member has applied the same entries as this one.
func (p *peer) identify(ctx context.Context, conn grpc.ClientConnInterface, to target) error {
	who, err := p.ask(ctx, peerv1.NewPeerClient(conn), to)
	if err == nil {
		err = version.CheckPeer(who.GetRelease())
	}
	if err != nil {
		p.cfg.Witness.Forget(p.id)
		return err
	}
	p.mu.Lock()
	p.link.level, p.link.replica = max(feature.Level(who.GetFeatureLevel()), feature.Base), who.GetReplica()
	p.mu.Unlock()
	p.cfg.OnHints(p.id, who.GetHints())
	return p.check(ctx, who, to)
}

// ask returns the identity of the process at an address, or an error if that is not the member.
func (p *peer) ask(ctx context.Context, client peerv1.PeerClient, to target) (*peerv1.IdentifyResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, p.cfg.Timing.Of(handshakeTimeout))
	defer cancel()
	who, err := client.Identify(ctx, p.question())
	switch {
	case err != nil:
	case who.GetClusterId() != p.cfg.ClusterID:
		err = fmt.Errorf("%s is in cluster %016x, not in %016x", to.url, who.GetClusterId(), p.cfg.ClusterID)
	case who.GetMemberId() != p.id:
		err = fmt.Errorf("%s is member %x, not %x", to.url, who.GetMemberId(), p.id)
	case who.GetVersion() != Version:
		err = fmt.Errorf("%s uses peer protocol version %d, not %d", to.url, who.GetVersion(), Version)
	}
	return who, err
}

func (p *peer) question() *peerv1.IdentifyRequest {
	return &peerv1.IdentifyRequest{
		Hello: p.cfg.hello(p.id), Hints: p.cfg.Hints(), Indexes: p.cfg.Witness.Ask(p.id), Tokens: p.cfg.Tokens.For(p.id),
	}
}

// check returns the error of the Witness or of Config.Admit for the member that has answered at an address.
func (p *peer) check(ctx context.Context, who *peerv1.IdentifyResponse, to target) error {
	history := who.GetHistory()
	if err := p.cfg.Witness.Check(p.id, history); err != nil {
		return err
	}
	if history != nil && history.GetHead() == nil { // its generation has not begun
		return nil
	}
	return p.cfg.Admit(ctx, p.id, []string{to.url})
}
