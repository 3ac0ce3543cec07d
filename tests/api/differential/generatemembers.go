package differential

import (
	"math"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// membership returns a membership request. Added members are learners at addresses where nothing
// listens.
func (g *Generator) membership() Op {
	switch g.rng.IntN(10) {
	case 0, 1:
		return ask(methodMembers, &pb.MemberListRequest{Linearizable: g.chance(2)})
	case 2, 3, 4:
		return ask(methodAdd, &pb.MemberAddRequest{PeerURLs: g.urls(), IsLearner: !g.chance(4)})
	case 5, 6:
		return ask(methodRemove, &pb.MemberRemoveRequest{ID: g.member()})
	case 7:
		return ask(methodUpdate, &pb.MemberUpdateRequest{ID: g.member(), PeerURLs: g.urls()})
	case 8:
		return ask(methodPromote, &pb.MemberPromoteRequest{ID: g.member()})
	default:
		return ask(methodMoveLeader, &pb.MoveLeaderRequest{TargetID: g.member()})
	}
}

// member returns the ID of a current, former or nonexistent member.
func (g *Generator) member() uint64 {
	if len(g.members) > 0 && !g.chance(3) {
		return pick(g.rng, g.members)
	}
	return pick(g.rng, []uint64{0, 1, math.MaxUint64})
}

// urls returns peer URLs, usually valid ones.
func (g *Generator) urls() []string {
	var urls []string
	for range 1 + g.rng.IntN(8)/6 {
		urls = append(urls, pg(g, "http://127.0.0.2:1", "http://127.0.0.2:2", "http://127.0.0.2:3"))
	}
	switch g.rng.IntN(16) {
	case 0, 1, 2:
		urls = append(urls, pick(g.rng, badURLs()))
	case 3:
		urls = append(urls, pg(g, " http://127.0.0.2:5 ", "http://127.0.0.2:99999", "https://127.0.0.2:4"))
	case 4:
		return nil
	}
	return urls
}

// badURLs returns URLs that both systems reject.
func badURLs() []string {
	return []string{
		"", "http://", "127.0.0.2:4", "http://127.0.0.2", "http://127.0.0.2:4/path", "ftp://127.0.0.2:4", "http://127.0.0.2:x", "http://a b:1", "%",
	}
}
