package app_test

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
)

// hub is a fake watch-hub over the world's history: every registration joins at once, after what it missed.
type hub struct {
	watchv1.UnimplementedHubServer
	world *world
	name  string

	mu            sync.Mutex
	registrations int
	cut           chan struct{}
	// silent holds back all that Watch would say; stuck goes on saying that nothing is new; unhealthy is said with all changes.
	silent, stuck, unhealthy atomic.Bool
	// wanted is the revision that a proxy waited for last.
	wanted atomic.Int64
}

func newHub(w *world, name string) *hub { return &hub{world: w, name: name, cut: make(chan struct{})} }

func (h *hub) registered() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.registrations
}

func (h *hub) cutStreams() {
	h.mu.Lock()
	defer h.mu.Unlock()
	close(h.cut)
	h.cut = make(chan struct{})
}

func (h *hub) Watch(stream watchv1.Hub_WatchServer) error {
	h.mu.Lock()
	cut := h.cut
	h.mu.Unlock()
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	if first.GetName() == "" {
		return status.Error(codes.InvalidArgument, "who speaks?")
	}
	requests := make(chan *watchv1.HubRequest)
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	go func() {
		defer cancel()
		for {
			request, err := stream.Recv()
			if err != nil {
				return
			}
			select {
			case requests <- request:
			case <-ctx.Done():
				return
			}
		}
	}()
	live := int64(-1)
	regs := map[uint64]*watchv1.Registration{}
	taken := uint64(0)
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	for {
		h.world.mu.Lock()
		head, changed := h.world.revision, h.world.changed
		history := h.world.history
		h.world.mu.Unlock()
		if live < 0 {
			live = head
		}
		if h.silent.Load() {
			<-ctx.Done()
			return nil
		}
		if head > live && !h.stuck.Load() {
			head = min(head, live+deliveryRevisionsMax)
			response := &watchv1.HubResponse{Taken: taken, LiveFrom: live, LiveTo: head, HasLeader: true, Unfit: h.unhealthy.Load()}
			response.Deliveries = deliveries(regs, history, live, head)
			if err := stream.Send(response); err != nil {
				return err
			}
			live = head
			continue
		}
		select {
		case request := <-requests:
			h.wanted.Store(request.GetWantedRevision())
			if len(request.GetRegister())+len(request.GetCancel()) == 0 {
				continue
			}
			taken++
			response := &watchv1.HubResponse{Taken: taken, LiveFrom: live, LiveTo: live, HasLeader: true}
			for _, reg := range request.GetRegister() {
				missed := map[uint64]*watchv1.Registration{reg.GetId(): reg}
				for from := reg.GetNextRevision() - 1; from < live; from += deliveryRevisionsMax {
					to := min(live, from+deliveryRevisionsMax)
					response.Deliveries = append(response.Deliveries, deliveries(missed, history, from, to)...)
				}
				response.Joined = append(response.Joined, reg.GetId())
				regs[reg.GetId()] = reg
			}
			for _, id := range request.GetCancel() {
				delete(regs, id)
			}
			h.mu.Lock()
			h.registrations = len(regs)
			h.mu.Unlock()
			if err := stream.Send(response); err != nil {
				return err
			}
		case <-changed:
		case <-ticker.C:
			if h.silent.Load() {
				continue
			}
			if err := stream.Send(&watchv1.HubResponse{Taken: taken, LiveFrom: live, LiveTo: live, HasLeader: true}); err != nil {
				return err
			}
		case <-cut:
			return status.Error(codes.Unavailable, "cut")
		case <-ctx.Done():
			return nil
		}
	}
}

func deliveries(regs map[uint64]*watchv1.Registration, history []*feedv1.Revision, from, to int64) []*watchv1.Delivery {
	byKey := map[string]*watchv1.Delivery{}
	var list []*watchv1.Delivery
	for id, reg := range regs {
		d := byKey[string(reg.GetKey())]
		if d == nil {
			d = &watchv1.Delivery{From: from, To: to}
			for _, revision := range history {
				if revision.GetRevision() > from && revision.GetRevision() <= to && string(revision.GetEvents()[0].GetKey()) == string(reg.GetKey()) {
					d.Revisions = append(d.Revisions, revision)
				}
			}
			byKey[string(reg.GetKey())] = d
			if len(d.Revisions) > 0 || len(regs) == 1 {
				list = append(list, d)
			}
		}
		d.Registrations = append(d.Registrations, id)
	}
	return list
}
