package request

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/quota"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/base/nocopy"
)

func (p *parser) grant(call *consensusv1.Call, request *pb.LeaseGrantRequest) (work, error) {
	if err := p.guard.CheckSpace(quota.Grant()); err != nil {
		return work{}, err
	}
	if request.GetID() == 0 {
		request.ID = p.newLeaseID()
	}
	request.TTL = max(request.GetTTL(), p.backend.Limits.LeaseTTLMinS)
	data, err := proto.Marshal(request)
	if err != nil {
		return work{}, fmt.Errorf("encoding a lease grant: %w", err)
	}
	return p.write(call, &journalv1.Command{Command: &journalv1.Command_LeaseGrant{LeaseGrant: data}}, false, quota.Grant())
}

// newLeaseID returns an unused ID. If the lease-service of this member's process owns leases, it owns this one.
func (p *parser) newLeaseID() int64 {
	id, state := p.ids.leaseID(), p.backend.Node.State()
	own := func(i *feedv1.Instance) bool { return i.GetAddress() == p.backend.PeerAddress }
	if state == nil || !slices.ContainsFunc(state.Leases.Cluster().GetInstances(), own) {
		return id
	}
	for !own(state.Leases.Owner(id)) { // on average, as many attempts as there are instances
		id = p.ids.leaseID()
	}
	return id
}

// revoke does not check for free space, because a revoke frees space.
func (p *parser) revoke(call *consensusv1.Call, request *pb.LeaseRevokeRequest) (work, error) {
	w, err := p.write(call, &journalv1.Command{Command: &journalv1.Command_LeaseRevoke{LeaseRevoke: call.GetRequest()}}, false, 0)
	if err != nil {
		return work{}, err
	}
	state := p.backend.Node.State()
	if state == nil {
		return work{}, rpctypes.ErrGRPCStopped
	}
	const keysPackedMax = 32 // a lease with more keys gets its own entry, like a large transaction
	w.exclusive = state.Leases.KeysUpTo(request.GetID(), keysPackedMax+1) > keysPackedMax
	return w, nil
}

func (p *parser) timeToLive(_ *consensusv1.Call, request *pb.LeaseTimeToLiveRequest) (work, error) {
	w := work{linear: true, long: request.GetKeys()}
	if request.GetKeys() {
		w.memory = func(view *node.View) int64 {
			return builtKeyBytes * int64(view.Leases.KeysUpTo(request.GetID(), math.MaxInt))
		}
	}
	w.read = func(_ context.Context, view *node.View) (proto.Message, error) {
		response := &pb.LeaseTimeToLiveResponse{Header: p.backend.Header(view.KV.Revision()), ID: request.GetID(), TTL: -1}
		if lease, ok := view.Leases.Get(request.GetID()); ok {
			// Only the lease-service that owns the lease knows the remaining TTL. The granted TTL is its
			// upper limit.
			response.GrantedTTL, response.TTL = lease.TTLS, lease.TTLS
			if request.GetKeys() {
				keys := view.Leases.KeyStrings(request.GetID())
				response.Keys = make([][]byte, len(keys))
				for i, key := range keys {
					response.Keys[i] = nocopy.Bytes(key)
				}
			}
		}
		return response, nil
	}
	return w, nil
}

// grantedSequence returns the lease sequence at which the lease of a TimeToLive call was granted, or 0.
func grantedSequence(view *node.View, call *consensusv1.Call) uint64 {
	request, _ := backend.Decode[pb.LeaseTimeToLiveRequest](call) // the call has been parsed before
	lease, _ := view.Leases.Get(request.GetID())
	return lease.GrantedSequence
}

func (p *parser) leases(call *consensusv1.Call, _ *pb.LeaseLeasesRequest) (work, error) {
	w := work{linear: !call.GetLocal(), long: true}
	w.memory = func(view *node.View) int64 { return builtKeyBytes * int64(view.Leases.Len()) }
	w.read = func(_ context.Context, view *node.View) (proto.Message, error) {
		response := &pb.LeaseLeasesResponse{Header: p.backend.Header(view.KV.Revision())}
		leases, _ := view.Leases.Page(0, view.Leases.Len())
		for _, lease := range leases {
			response.Leases = append(response.Leases, &pb.LeaseStatus{ID: lease.ID})
		}
		return response, nil
	}
	return w, nil
}

// idSource generates IDs that are unique across members and restarts: 16 bits of the member ID, 40 bits
// of the start time in milliseconds, and an 8-bit counter that overflows into the time.
type idSource struct {
	base uint64
	next atomic.Uint64
}

func newIDSource(member uint64) *idSource {
	const (
		memberShift = 48
		timeShift   = 8
		timeMask    = 1<<40 - 1
	)
	started := uint64(host.Now().UnixMilli()) & timeMask
	return &idSource{base: member<<memberShift | started<<timeShift}
}

// leaseID returns a positive ID.
func (src *idSource) leaseID() int64 {
	const positive = 1<<63 - 1
	for {
		if id := int64((src.base + src.next.Add(1)) & positive); id != 0 {
			return id
		}
	}
}
