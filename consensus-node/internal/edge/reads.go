package edge

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.opentelemetry.io/otel/attribute"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
)

// read is one call that is answered from a view.
type read struct {
	*arrival
	call   *consensusv1.Call
	keys   keyRead
	run    readFunc // of what reads no keys
	linear bool
	unsure bool // it is linear only as long as this member may lag, see lag
	long   bool
}

// from gives what a readFunc does.
func (r read) from(view *node.View) ([]byte, int64, error) {
	if r.run != nil {
		return r.run(r.ctx, view)
	}
	return r.server.readKeys(r.ctx, view, r.keys, r.long)
}

// readRound gathers linearizable reads: those that come until the reads before them are answered share the next read index. The busier the
// processor the fewer are asked for, and each costs work on a majority of members.
type readRound struct {
	mu      sync.Mutex
	waiting []read
	running bool
}

// add says whether the caller is to begin.
func (q *readRound) add(reads []read) (begin bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiting = append(q.waiting, reads...)
	begin = !q.running
	q.running = true
	return begin
}

// take gives those that wait; if there are none, the next who comes will begin.
func (q *readRound) take() []read {
	q.mu.Lock()
	defer q.mu.Unlock()
	reads := q.waiting
	q.waiting, q.running = nil, len(reads) > 0
	return reads
}

// readLinear answers reads from a view that holds everything acknowledged before the call.
func (s *Server) readLinear(reads ...read) {
	if s.round.add(reads) {
		go func() {
			for reads := s.round.take(); len(reads) > 0; reads = s.round.take() {
				s.readRound(reads)
			}
		}()
	}
}

// readRound answers reads that share a read index. One that may be long gets a goroutine of its own, so that it does not hold up the others.
func (s *Server) readRound(reads []read) {
	patience, unsure := s.cfg.Limits.RequestTimeout, s.lags.unsure(s)
	if unsure {
		patience = min(patience, catchesUpWithin)
	} else if reads = s.readSure(reads); len(reads) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	view, err := s.cfg.Node.Linearize(ctx)
	switch {
	case err == nil:
		s.lags.over.Store(true)
	case unsure && ctx.Err() != nil:
		s.lags.found.Store(true)
		leader := s.cfg.Raft.Status().Leader
		if leader == 0 {
			reads = s.readSure(reads)
		}
		for _, r := range reads {
			r.answerRead(r.call, s.elsewhere(r.ctx, r.call, leader))
		}
		return
	default:
		s.failReads(reads, err)
		return
	}
	defer view.Release()
	for _, r := range reads {
		if r.long {
			go s.readOwn(r)
			continue
		}
		s.run(r, view)
	}
}

// readSure answers those reads from what this member has that were linear only as long as it may lag, and gives the others back.
func (s *Server) readSure(reads []read) []read {
	return slices.DeleteFunc(reads, func(r read) bool {
		if r.unsure {
			r.linear = false
			go s.readNow(r)
		}
		return r.unsure
	})
}

func (s *Server) failReads(reads []read, err error) {
	for _, r := range reads {
		r.answerRead(r.call, s.failed(r.ctx, r.call, err))
	}
}

// readOwn answers one read from a newer view than its batch was given, which is as linearizable.
func (s *Server) readOwn(r read) {
	view, err := s.cfg.Node.Current()
	if err != nil {
		s.failReads([]read{r}, err)
		return
	}
	defer view.Release()
	s.run(r, view)
}

// readLocal answers serializable reads. Those that are long or have to wait get a goroutine of their own.
func (s *Server) readLocal(reads []read) {
	view, err := s.cfg.Node.Current()
	if err != nil {
		s.failReads(reads, err)
		return
	}
	defer view.Release()
	for _, r := range reads {
		if r.long || r.call.GetMinRevision() > view.KV.Revision() {
			go s.readNow(r)
			continue
		}
		s.run(r, view)
	}
}

// readNow answers a serializable read, never from before the revision that the caller has seen.
func (s *Server) readNow(r read) {
	bounded, cancel := context.WithTimeout(r.ctx, s.patience(r.call))
	defer cancel()
	view, err := s.cfg.Node.AtRevision(bounded, r.call.GetMinRevision())
	if err != nil {
		s.failReads([]read{r}, err)
		return
	}
	defer view.Release()
	s.run(r, view)
}

// readAhead answers a serializable read at a revision that this member does not know, though the caller may have it from another: followers hear of
// a commit a little later. Software transactions read so.
func (s *Server) readAhead(r read, future error) {
	bounded, cancel := context.WithTimeout(r.ctx, s.patience(r.call))
	defer cancel()
	view, err := s.cfg.Node.Linearize(bounded)
	if err != nil {
		s.failReads([]read{r}, future)
		return
	}
	defer view.Release()
	s.run(r, view)
}

// patience is how long a read may wait: no longer than its caller does.
func (s *Server) patience(call *consensusv1.Call) time.Duration {
	if ms := call.GetTimeoutMs(); ms > 0 {
		return min(s.cfg.Limits.RequestTimeout, time.Duration(ms)*time.Millisecond)
	}
	return s.cfg.Limits.RequestTimeout
}

// run answers a read from a view.
func (s *Server) run(r read, view *node.View) {
	span := s.startSpan(r.call, "holdfast.consensus/read")
	response, revision, err := r.from(view)
	if span != nil {
		span.SetAttributes(attribute.Int64("holdfast.revision", revision))
		span.End()
	}
	if errors.Is(err, errLong) {
		r.long = true
		go s.readOwn(r.arrival.long.begin(r.call.GetId(), r))
		return
	}
	if errors.Is(err, rpctypes.ErrGRPCFutureRev) && !r.linear && s.cfg.Raft.Status().Leader != 0 {
		r.linear = true
		go s.readAhead(r, err)
		return
	}
	if err != nil {
		r.answerRead(r.call, s.failed(r.ctx, r.call, err))
		return
	}
	r.answerRead(r.call, &consensusv1.Answer{Id: r.call.GetId(), Response: response, Revision: revision})
}

func (s *Server) timeToLiveRead(request *pb.LeaseTimeToLiveRequest) messageFunc {
	return func(_ context.Context, view *node.View) (proto.Message, int64, error) {
		revision := view.KV.Revision()
		response := &pb.LeaseTimeToLiveResponse{Header: s.header(revision, s.term()), ID: request.GetID(), TTL: -1}
		if lease, ok := view.Leases.Get(request.GetID()); ok {
			response.GrantedTTL = lease.TTLS
			// The rest of the time is the owner's to tell; until then the most that it can be.
			response.TTL = lease.TTLS
			if request.GetKeys() {
				response.Keys = view.Leases.Keys(request.GetID())
			}
		}
		return response, revision, nil
	}
}

func (s *Server) leasesRead() messageFunc {
	return func(_ context.Context, view *node.View) (proto.Message, int64, error) {
		revision := view.KV.Revision()
		response := &pb.LeaseLeasesResponse{Header: s.header(revision, s.term())}
		leases, _ := view.Leases.Page(0, view.Leases.Len())
		for _, lease := range leases {
			response.Leases = append(response.Leases, &pb.LeaseStatus{ID: lease.ID})
		}
		return response, revision, nil
	}
}
