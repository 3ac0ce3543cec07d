package differential

import (
	"context"
	"fmt"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
)

// callTimeout limits each request. A system that does not respond counts as a difference.
const callTimeout = 10 * time.Second

// Pair is a Holdfast system and an etcd with the same history.
type Pair struct {
	Ours, Etcd grpc.ClientConnInterface
	// Restart restarts both systems, without a graceful shutdown if crash is true. If it is nil,
	// they keep running.
	Restart  func(crash bool)
	toOurs   drawnIDs // maps etcd's generated IDs to Holdfast's
	toEtcd   drawnIDs
	tokens   map[string]tokens // by user
	clocks   clocks
	coverage map[string]int
}

// tokens are the results of one login on both systems.
type tokens struct{ ours, etcds string }

func withToken(ctx context.Context, token string) context.Context {
	if token == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, token)
}

// NewPair returns a Pair of two fresh systems.
func NewPair(ours, etcd grpc.ClientConnInterface) *Pair {
	return &Pair{
		Ours: ours, Etcd: etcd, toOurs: drawnIDs{}, toEtcd: drawnIDs{}, clocks: clocks{short: map[int64]time.Time{}}, coverage: map[string]int{},
		tokens: map[string]tokens{},
	}
}

// Difference is a request that the two systems answered differently.
type Difference struct {
	At         int // number of preceding requests
	Op         Op
	Ours, Etcd Outcome
}

// String returns the request and both outcomes.
func (d *Difference) String() string {
	return fmt.Sprintf("request %d: %s\n etcd: %s\n ours: %s", d.At, d.Op, d.Etcd, d.Ours)
}

// Do sends the request, which uses etcd's IDs, to both systems. It returns etcd's outcome and the
// difference, if any.
func (p *Pair) Do(ctx context.Context, op Op) (etcds Outcome, d *Difference) {
	translated := op
	translated.Request = proto.Clone(op.Request)
	p.toOurs.inRequest(translated.Request)
	if op.Raw != nil && !proto.Equal(translated.Request, op.Request) {
		translated.Raw = mustMarshal(translated.Request)
	}
	if crash := op.Method == methodCrash; p.Restart != nil && (crash || op.Method == methodRestart) {
		began := time.Now()
		p.Restart(crash)
		p.clocks.slowest = max(p.clocks.slowest, time.Since(began)) // a restart resets each system's lease timers
	}
	if op.Method == methodAdd {
		avoidEndOfSecond()
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var ours Outcome
	var both sync.WaitGroup
	both.Go(func() { ours = translated.Do(withToken(ctx, p.tokens[op.User].ours), p.Ours) })
	both.Go(func() { etcds = op.Do(withToken(ctx, p.tokens[op.User].etcds), p.Etcd) })
	both.Wait()
	p.learn(op, ours, etcds)
	p.clocks.note(op, etcds, max(ours.Took, etcds.Took))
	p.cover(op, etcds)
	for _, outcome := range []Outcome{ours, etcds} {
		if outcome.Response != nil {
			Normalize(outcome.Response)
		}
	}
	if ours.Response != nil {
		p.toEtcd.inResponse(ours.Response)
		Normalize(ours.Response) // sort again by the translated IDs
	}
	if !Equal(op, ours, etcds, &p.clocks) {
		return etcds, &Difference{Op: op, Ours: ours, Etcd: etcds}
	}
	return etcds, nil
}

// avoidEndOfSecond lets both systems handle the next request in the same second. A new member's ID is a hash
// of its URLs and the second, so whether a repeated MemberAdd collides with the earlier ID depends on it.
func avoidEndOfSecond() {
	const margin = 250 * time.Millisecond
	if left := time.Until(time.Now().Truncate(time.Second).Add(time.Second)); left < margin {
		time.Sleep(left)
	}
}

// learn records the lease IDs, member IDs and tokens that the systems generated.
func (p *Pair) learn(op Op, ours, etcds Outcome) {
	if ours.Response == nil || etcds.Response == nil {
		return
	}
	same := func(o, e uint64) {
		if o != 0 && e != 0 {
			p.toOurs[e], p.toEtcd[o] = o, e
		}
	}
	same(headerOf(ours).GetMemberId(), headerOf(etcds).GetMemberId())
	switch o := ours.Response.(type) {
	case *pb.AuthenticateResponse:
		p.tokens[op.Request.(*pb.AuthenticateRequest).GetName()] = tokens{o.GetToken(), etcds.Response.(*pb.AuthenticateResponse).GetToken()}
	case *pb.MemberAddResponse:
		same(o.GetMember().GetID(), etcds.Response.(*pb.MemberAddResponse).GetMember().GetID())
	case *pb.LeaseGrantResponse:
		if op.Request.(*pb.LeaseGrantRequest).GetID() == 0 {
			same(uint64(o.GetID()), uint64(etcds.Response.(*pb.LeaseGrantResponse).GetID()))
		}
	}
}

// Replay sends the requests in order and returns the first difference, or nil.
func (p *Pair) Replay(ctx context.Context, ops []Op) *Difference {
	for i, op := range ops {
		if _, d := p.Do(ctx, op); d != nil {
			d.At = i
			return d
		}
	}
	return nil
}
