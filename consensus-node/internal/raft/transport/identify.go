package transport

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/feature"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	"github.com/holdfastdb/holdfast/services/clock"
)

// History returns the history that member id reports at one of urls, or nil. It works before AddPeer, and does not
// pass the report to the Witness.
func (t *Transport) History(ctx context.Context, id uint64, urls []string) *peerv1.History {
	targets, _ := parseTargets(urls) // a member without a valid URL cannot be asked
	for _, to := range targets {
		conn, err := t.cfg.dial(to, t.cfg.dialer(to, new(atomic.Bool)))
		if err != nil {
			continue
		}
		who, err := (&peer{id: id, cfg: &t.cfg}).ask(ctx, peerv1.NewPeerClient(conn), to)
		_ = conn.Close()
		if err == nil {
			return who.GetHistory()
		}
	}
	return nil
}

// identify verifies that the address belongs to the member, so that no message is sent to the wrong
// one, and that the member has this one's history.
func (p *peer) identify(ctx context.Context, client peerv1.PeerClient, to target) error {
	who, err := p.ask(ctx, client, to)
	if err != nil {
		p.forget()
		return err
	}
	p.mu.Lock()
	p.level, p.replica = max(feature.Level(who.GetFeatureLevel()), feature.Base), who.GetReplica()
	p.mu.Unlock()
	return p.compare(who)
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

// monitor measures the round trip on the message connection and compares the histories, until ctx ends or they differ.
func (p *peer) monitor(ctx context.Context, client peerv1.PeerClient) error {
	next := clock.Boottime{}.NewTicker(identifyEvery)
	defer next.Stop()
	for {
		began := time.Now()
		if who, err := client.Identify(ctx, p.question()); err == nil { // the streams notice a failed connection
			p.observeRoundTrip(time.Since(began))
			if err := p.compare(who); err != nil {
				return err
			}
		}
		select {
		case <-next.C():
		case <-ctx.Done():
			return nil
		}
	}
}

func (p *peer) question() *peerv1.IdentifyRequest {
	request := &peerv1.IdentifyRequest{Hello: p.cfg.hello(p.id)}
	if p.cfg.Witness != nil {
		request.Indexes = p.cfg.Witness.Ask(p.id)
	}
	return request
}

func (p *peer) compare(who *peerv1.IdentifyResponse) error {
	if p.cfg.Witness == nil {
		return nil
	}
	return p.cfg.Witness.Check(p.id, who.GetHistory())
}

func (p *peer) forget() {
	if p.cfg.Witness != nil {
		p.cfg.Witness.Forget(p.id)
	}
}
