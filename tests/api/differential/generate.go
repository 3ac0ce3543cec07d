package differential

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"
)

// Limits that both systems have by default.
const (
	txnOpsMax       = 128
	requestBytesMax = 1_572_864
	ttlMaxS         = 9_000_000_000
)

// Generator derives requests from a seed. Call Learn after each request, so that later requests
// refer to existing revisions, leases and members.
type Generator struct {
	rng         *rand.Rand
	head        int64          // highest revision seen
	compact     int64          // latest compact revision
	compactions map[int64]bool // all compact revisions
	leases      []int64
	members     []uint64
	queued      []Op // requests that must follow the last one
}

// NewGenerator returns a Generator for two fresh systems.
func NewGenerator(seed uint64) *Generator {
	return &Generator{rng: rand.New(rand.NewPCG(seed, 0)), head: 1, compactions: map[int64]bool{}}
}

// Next returns the next request.
func (g *Generator) Next() Op { return g.asked(g.draw()) }

// Restart returns an operation that restarts both systems, gracefully or by a crash.
func (g *Generator) Restart() Op { return ask(pg(g, methodRestart, methodCrash), &pb.StatusRequest{}) }

// asked returns the request, or the substitute that MustDiffer specifies.
func (g *Generator) asked(op Op) Op {
	drawn := proto.Clone(op.Request)
	for _, e := range MustDiffer() {
		if e.instead != nil {
			op = e.instead(g, op)
		}
	}
	if op.Raw != nil && !proto.Equal(drawn, op.Request) {
		op.Raw = nil
	}
	return op
}

func (g *Generator) draw() Op {
	if len(g.queued) > 0 {
		op := g.queued[0]
		g.queued = g.queued[1:]
		return op
	}
	op := g.request()
	if g.chance(12) {
		op = g.garble(op)
	}
	if g.chance(20) {
		op.Leader = pg(g, rpctypes.MetadataHasLeader, "false")
	}
	return op
}

func (g *Generator) request() Op {
	if g.chance(300) {
		return g.sized()
	}
	switch g.rng.IntN(200) {
	case 0:
		return g.fill()
	case 1:
		return ask(methodTxn, g.deep())
	case 2, 3, 4, 5:
		return g.membership()
	}
	switch n := g.rng.IntN(100); {
	case n < 22:
		return ask(methodRange, g.rangeRequest())
	case n < 27:
		return ask(methodStream, g.rangeRequest())
	case n < 50:
		return ask(methodPut, g.put())
	case n < 58:
		return ask(methodDelete, g.deleteRange())
	case n < 81:
		return ask(methodTxn, g.txn(0))
	case n < 83:
		return ask(methodCompact, &pb.CompactionRequest{Revision: g.revision(), Physical: g.chance(2)})
	case n < 88:
		return g.grant()
	case n < 90:
		return ask(methodRevoke, &pb.LeaseRevokeRequest{ID: g.lease()})
	case n < 93:
		return ask(methodTimeToLive, &pb.LeaseTimeToLiveRequest{ID: g.lease(), Keys: g.chance(2)})
	case n < 94:
		return ask(methodLeases, &pb.LeaseLeasesRequest{})
	case n < 97:
		return ask(methodKeepAlive, &pb.LeaseKeepAliveRequest{ID: g.lease()})
	case n < 99:
		return ask(methodHashKV, &pb.HashKVRequest{Revision: g.revision()})
	default:
		return g.maintenance()
	}
}

// Learn updates the generator from etcd's response.
func (g *Generator) Learn(op Op, answer Outcome) {
	g.head = max(g.head, revisionOf(answer))
	if m, ok := answer.Response.(interface{ GetMembers() []*pb.Member }); ok && answer.Response != nil {
		for _, member := range m.GetMembers() {
			if !slices.Contains(g.members, member.GetID()) {
				g.members = append(g.members, member.GetID())
			}
		}
	}
	switch r := op.Request.(type) {
	case *pb.CompactionRequest:
		if answer.Response != nil {
			g.compact = r.GetRevision()
			g.compactions[g.compact] = true
		}
	case *pb.LeaseGrantRequest:
		granted, ok := answer.Response.(*pb.LeaseGrantResponse)
		if !ok || answer.Response == nil {
			return
		}
		if follow := g.afterGrant(r, granted.GetID()); follow != nil {
			g.queued = append(g.queued, follow...)
			return
		}
		g.leases = append(g.leases, granted.GetID())
	}
}

// afterGrant returns the requests that use and revoke a lease that cannot be kept: one that would
// expire during the run, or one with a server-chosen ID. No key is ever attached to such an ID,
// because the two databases and their hashes would differ.
func (g *Generator) afterGrant(r *pb.LeaseGrantRequest, id int64) []Op {
	revoke := ask(methodRevoke, &pb.LeaseRevokeRequest{ID: id})
	switch {
	case r.GetID() == 0:
		return []Op{
			ask(methodLeases, &pb.LeaseLeasesRequest{}),
			ask(methodTimeToLive, &pb.LeaseTimeToLiveRequest{ID: id, Keys: true}),
			ask(methodKeepAlive, &pb.LeaseKeepAliveRequest{ID: id}),
			revoke,
		}
	case r.GetTTL() < longTTLS:
		// Attach no key: if the machine stalls for longer than the TTL, the lease may expire on
		// only one system.
		return []Op{revoke}
	}
	return nil
}

// longTTLS is a TTL in seconds that outlasts every run.
const longTTLS = 100_000

func (g *Generator) grant() Op {
	ids := []int64{0, g.rng.Int64N(1000) + 1, g.rng.Int64N(1000) + 1, g.lease(), -7}
	ttls := []int64{longTTLS, longTTLS + g.rng.Int64N(1000), ttlMaxS, ttlMaxS + 1, 1, 0, -1}
	request := &pb.LeaseGrantRequest{ID: pick(g.rng, ids), TTL: longTTLS}
	if g.chance(4) {
		request.TTL = pick(g.rng, ttls)
	}
	return ask(methodGrant, request)
}

// chance returns true with probability 1/n.
func (g *Generator) chance(n int) bool { return g.rng.IntN(n) == 0 }

func pick[T any](rng *rand.Rand, list []T) T { return list[rng.IntN(len(list))] }

// key returns a key from a small set, so that requests overlap. It is rarely empty.
func (g *Generator) key() []byte {
	switch n := g.rng.IntN(100); {
	case n < 2:
		return nil
	case n < 4:
		return pick(g.rng, [][]byte{{0}, {0xff}, {0xff, 0xff}, bytes.Repeat([]byte("k"), 3000)})
	case n < 50:
		return pick(g.rng, [][]byte{[]byte("a"), []byte("aa"), []byte("ab"), []byte("b"), []byte("b\x00"), []byte("c")})
	case n < 80:
		return fmt.Appendf(nil, "foo/%d", g.rng.IntN(20))
	default:
		return fmt.Appendf(nil, "many/%03d", g.rng.IntN(3*txnOpsMax)) // see fill
	}
}

// rangeEnd returns a range end for key, usually empty or valid.
func (g *Generator) rangeEnd(key []byte) []byte {
	switch n := g.rng.IntN(10); {
	case n < 4:
		return nil
	case n < 6:
		return []byte{0}
	case n < 8 && len(key) > 0:
		end := bytes.Clone(key)
		end[len(end)-1]++
		return end
	case n < 9:
		return pick(g.rng, [][]byte{[]byte("foo0"), []byte("many0")})
	default:
		return g.key()
	}
}

// revision returns 0 or an existing, compacted, future or invalid revision.
func (g *Generator) revision() int64 {
	switch n := g.rng.IntN(20); {
	case n < 8:
		return 0
	case n < 15:
		return g.compact + g.rng.Int64N(g.head-g.compact+1)
	case n < 16:
		return g.compact + g.rng.Int64N(3) - 1
	case n < 17:
		return g.rng.Int64N(g.compact + 1)
	case n < 18:
		return g.head
	case n < 19:
		return g.head + g.rng.Int64N(3) + 1
	default:
		return pick(g.rng, []int64{-1, 1 << 40, -1 << 63, 1<<63 - 1})
	}
}

// lease returns a known lease ID, an unknown one or 0.
func (g *Generator) lease() int64 {
	if len(g.leases) > 0 && !g.chance(5) {
		return pick(g.rng, g.leases)
	}
	return pick(g.rng, []int64{0, 12345, -1})
}

func (g *Generator) value() []byte {
	switch n := g.rng.IntN(1000); {
	case n < 100:
		return nil
	case n < 110:
		return bytes.Repeat([]byte("v"), 100<<10)
	default:
		return fmt.Appendf(nil, "value-%d", g.rng.IntN(50))
	}
}
