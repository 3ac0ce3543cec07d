package peers

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/automember"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

// Identity says which member's data a process has.
type Identity struct {
	MemberID, Generation uint64
	// RunID is a random number that identifies the process. Its answers to Inspect carry it in the
	// field ticket.
	RunID uint64
	// PeerURLs are the member's in the list of the applied Index, and Others those of the other members.
	Index            uint64
	PeerURLs, Others []string
}

// Sighting says who answers at a member's listed peer URLs. That process is the member, and any other with its data is a copy.
type Sighting struct {
	// PeerURLs are from the newest member list that was found.
	PeerURLs []string
	// Self means that the caller answers there, and Other that another process does so as the same member.
	Self, Other bool
	// Vacant means that each URL refuses connections or leads to something else. A URL that does not
	// answer is not vacant, because the member may only be paused.
	Vacant bool
}

// Locate inspects the member's peer URLs, and has the other members do the same. They may know newer URLs, and on a
// cloned machine the member's host name may lead to the clone. It takes at most QueryTimeout.
func (c Client) Locate(ctx context.Context, self Identity) Sighting {
	ctx, cancel := c.Within(ctx, QueryTimeout)
	defer cancel()
	replies := make([]*peerv1.LocateResponse, len(self.Others))
	var queries sync.WaitGroup
	for i, url := range self.Others {
		queries.Go(func() {
			replies[i], _ = c.dial([]string{url}, func(conn grpc.ClientConnInterface) (*peerv1.LocateResponse, error) {
				return peerv1.NewLocatorClient(conn).Locate(ctx, &peerv1.LocateRequest{MemberId: self.MemberID})
			})
		})
	}
	own := c.Inspect(ctx, self.PeerURLs)
	queries.Wait()
	return self.sighting(own, replies)
}

func (p Identity) sighting(own automember.Reports, replies []*peerv1.LocateResponse) Sighting {
	replies = slices.DeleteFunc(replies, func(r *peerv1.LocateResponse) bool {
		return len(r.GetPeerUrls()) == 0 || r.GetGeneration() != p.Generation
	})
	replies = append(replies, &peerv1.LocateResponse{Index: p.Index, PeerUrls: p.PeerURLs, Found: answers(own)})
	newest := slices.MaxFunc(replies, func(a, b *peerv1.LocateResponse) int { return cmp.Compare(a.GetIndex(), b.GetIndex()) })
	s := Sighting{PeerURLs: newest.GetPeerUrls()}
	for _, reply := range replies {
		for _, found := range reply.GetFound() {
			if slices.Equal(reply.GetPeerUrls(), s.PeerURLs) && p.Is(found, p.MemberID) {
				s.Self, s.Other = s.Self || found.GetTicket() == p.RunID, s.Other || found.GetTicket() != p.RunID
			}
		}
	}
	s.Vacant = !s.Self && !s.Other && !slices.ContainsFunc(s.PeerURLs, func(url string) bool {
		return !own[url].Refused && own[url].InspectResponse == nil || own[url].GetMemberId() == p.MemberID // data that never ran has no generation
	})
	return s
}

// Is reports whether an answer is that of the member id in this generation.
func (p Identity) Is(answer *peerv1.InspectResponse, id uint64) bool {
	return answer.GetMemberId() == id && answer.GetGeneration() == p.Generation
}

func answers(reports automember.Reports) (found []*peerv1.InspectResponse) {
	for _, report := range reports {
		if report.InspectResponse != nil {
			found = append(found, report.InspectResponse)
		}
	}
	return found
}

// Locator implements peerv1.LocatorServer.
type Locator struct {
	peerv1.UnsafeLocatorServer
	Tracker *Tracker
}

// Locate implements peerv1.LocatorServer.
func (l *Locator) Locate(ctx context.Context, request *peerv1.LocateRequest) (*peerv1.LocateResponse, error) {
	t := l.Tracker
	state := t.Views.State()
	if state == nil {
		return nil, rpctypes.ErrGRPCStopped
	}
	if deadline, ok := ctx.Deadline(); ok { // the URLs are of use even if they are silent
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	m, _ := state.Members.Get(request.GetMemberId())
	return &peerv1.LocateResponse{
		Generation: state.Generation(), Index: state.Index, PeerUrls: m.PeerURLs, Found: answers(t.Client.Inspect(ctx, m.PeerURLs)),
	}, nil
}
