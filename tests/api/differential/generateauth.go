package differential

import (
	"bytes"
	"math/rand/v2"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
)

const rootName = "root"

// AuthGenerator derives auth changes, and requests by random users, from a seed. It uses few names and
// keys, so that permissions and requests often overlap. Call Learn after each request.
//
// It avoids three differences from etcd. No Txn is empty, because Holdfast refuses that to an
// anonymous client. No two permissions start at the same key, because etcd then adds a repeated grant
// instead of replacing the earlier one. No request's range ends before its key: such a range is empty,
// and whether etcd permits it depends on the shape of its tree of permissions.
type AuthGenerator struct {
	rng    *rand.Rand
	queued []Op
}

// NewAuthGenerator returns an AuthGenerator for two fresh systems.
func NewAuthGenerator(seed uint64) *AuthGenerator {
	return &AuthGenerator{rng: rand.New(rand.NewPCG(seed, 0))}
}

func (g *AuthGenerator) oneOf(list ...string) string { return pick(g.rng, list) }
func (g *AuthGenerator) chance(oneIn int) bool       { return g.rng.IntN(oneIn) == 0 }
func (g *AuthGenerator) role() string                { return g.name("r1", "r2", "r3") }
func (g *AuthGenerator) user() string                { return g.name("u1", "u2", "u3") }
func (g *AuthGenerator) password() string            { return g.oneOf("first", "second") }
func (g *AuthGenerator) lease() int64                { return 1 + g.rng.Int64N(3) }
func (g *AuthGenerator) key() []byte {
	return []byte(g.oneOf("a", "b", "b\x00", "c", "d", "e", "f", "g"))
}

func (g *AuthGenerator) name(usual ...string) string {
	if g.chance(8) {
		return g.oneOf(rootName, rootName, "")
	}
	return g.oneOf(usual...)
}

func (g *AuthGenerator) keyRange() (key, end []byte) {
	key, end = g.key(), g.key()
	switch {
	case g.chance(3):
		return key, nil
	case g.chance(8):
		return key, []byte{0}
	case bytes.Compare(key, end) > 0:
		return end, key
	}
	return key, end
}

// Next returns the next request.
func (g *AuthGenerator) Next() (op Op) {
	if len(g.queued) > 0 {
		op, g.queued = g.queued[0], g.queued[1:]
		return op
	}
	caller := g.user()
	switch n := g.rng.IntN(100); {
	case n < 30:
		if op = g.change(); !g.chance(8) {
			caller = rootName
		}
	case n < 40:
		op = g.inspect()
	case n < 55:
		op = g.leaseRequest()
	default:
		op = g.keyRequest()
	}
	op.User = caller
	return op
}

// Learn updates the generator from etcd's response: a caller without a valid token logs in.
func (g *AuthGenerator) Learn(op Op, answer Outcome) {
	if op.User == "" || answer.Code != codes.Unauthenticated && answer.Text != "etcdserver: user name is empty" {
		return
	}
	for _, password := range []string{"first", "second"} {
		g.queued = append(g.queued, ask(methodLogin, &pb.AuthenticateRequest{Name: op.User, Password: password}))
	}
}

func (g *AuthGenerator) change() Op {
	switch n := g.rng.IntN(100); {
	case n < 2:
		return ask(methodAuthOff, &pb.AuthDisableRequest{})
	case n < 8:
		return g.enable()
	case n < 18:
		name := g.user()
		options := pick(g.rng, []*authpb.UserAddOptions{nil, nil, nil, {}, {}, {NoPassword: name != rootName}}) // root must be able to log in
		return ask(methodUserAdd, &pb.AuthUserAddRequest{Name: name, Password: g.password(), Options: options})
	case n < 21:
		return ask(methodUserDelete, &pb.AuthUserDeleteRequest{Name: g.user()})
	case n < 25:
		return ask(methodUserChange, &pb.AuthUserChangePasswordRequest{Name: g.user(), Password: g.password()})
	case n < 40:
		return ask(methodGrantRole, &pb.AuthUserGrantRoleRequest{User: g.user(), Role: g.role()})
	case n < 48:
		return ask(methodRevokeRole, &pb.AuthUserRevokeRoleRequest{Name: g.user(), Role: g.role()})
	case n < 58:
		return ask(methodRoleAdd, &pb.AuthRoleAddRequest{Name: g.role()})
	case n < 61:
		return ask(methodRoleDelete, &pb.AuthRoleDeleteRequest{Role: g.role()})
	case n < 88:
		return ask(methodGrantPermission, &pb.AuthRoleGrantPermissionRequest{Name: g.role(), Perm: g.permission()})
	}
	p := g.permission()
	return ask(methodRevokePermission, &pb.AuthRoleRevokePermissionRequest{Role: g.role(), Key: p.GetKey(), RangeEnd: p.GetRangeEnd()})
}

// enable tries to enable auth at once, and again after it has set up root.
func (g *AuthGenerator) enable() Op {
	enable := ask(methodAuthOn, &pb.AuthEnableRequest{})
	g.queued = append(g.queued,
		ask(methodUserAdd, &pb.AuthUserAddRequest{Name: rootName, Password: g.password()}),
		ask(methodGrantRole, &pb.AuthUserGrantRoleRequest{User: rootName, Role: rootName}), enable)
	return enable
}

// permission returns one of a few ranges that touch or overlap, or an invalid one, or none.
func (g *AuthGenerator) permission() *authpb.Permission {
	if g.chance(30) {
		return nil
	}
	r := pick(g.rng, [][2]string{{"a", "c"}, {"b", ""}, {"b\x00", "d"}, {"c", "e"}, {"d", ""}, {"e", "g"}, {"f", "\x00"}, {"g", "a"}, {"", "b"}})
	kind := pick(g.rng, []authpb.Permission_Type{authpb.Permission_READ, authpb.Permission_WRITE, authpb.Permission_READWRITE})
	return &authpb.Permission{PermType: kind, Key: []byte(r[0]), RangeEnd: []byte(r[1])}
}

func (g *AuthGenerator) inspect() Op {
	return pick(g.rng, []Op{
		ask(methodAuthStatus, &pb.AuthStatusRequest{}),
		ask(methodLogin, &pb.AuthenticateRequest{Name: g.user(), Password: g.password()}),
		ask(methodUserGet, &pb.AuthUserGetRequest{Name: g.user()}), ask(methodUserList, &pb.AuthUserListRequest{}),
		ask(methodRoleGet, &pb.AuthRoleGetRequest{Role: g.role()}), ask(methodRoleList, &pb.AuthRoleListRequest{}),
	})
}

func (g *AuthGenerator) leaseRequest() Op {
	const ttlS = 1 << 20 // longer than any run
	grant := ask(methodGrant, &pb.LeaseGrantRequest{ID: g.lease(), TTL: ttlS})
	return pick(g.rng, []Op{
		grant, grant, ask(methodRevoke, &pb.LeaseRevokeRequest{ID: g.lease()}), ask(methodKeepAlive, &pb.LeaseKeepAliveRequest{ID: g.lease()}),
		ask(methodTimeToLive, &pb.LeaseTimeToLiveRequest{ID: g.lease(), Keys: !g.chance(3)}), ask(methodLeases, &pb.LeaseLeasesRequest{}),
	})
}

func (g *AuthGenerator) keyRequest() Op {
	key, end := g.keyRange()
	watch := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: key, RangeEnd: end}}
	return pick(g.rng, []Op{
		ask(methodRange, g.rangeRequest()), ask(methodStream, g.rangeRequest()), ask(methodPut, g.put()), ask(methodPut, g.put()),
		ask(methodDelete, g.deleteRange()), ask(methodTxn, g.txn()), ask(methodWatch, &pb.WatchRequest{RequestUnion: watch}),
	})
}

func (g *AuthGenerator) rangeRequest() *pb.RangeRequest {
	key, end := g.keyRange()
	return &pb.RangeRequest{Key: key, RangeEnd: end, Serializable: g.chance(3), CountOnly: g.chance(5)}
}

func (g *AuthGenerator) put() *pb.PutRequest {
	r := &pb.PutRequest{Key: g.key(), Value: g.key(), PrevKv: g.chance(3)}
	if g.chance(2) {
		r.Lease = g.lease()
	}
	return r
}

func (g *AuthGenerator) deleteRange() *pb.DeleteRangeRequest {
	key, end := g.keyRange()
	return &pb.DeleteRangeRequest{Key: key, RangeEnd: end, PrevKv: g.chance(3)}
}

func (g *AuthGenerator) txn() *pb.TxnRequest {
	r := &pb.TxnRequest{Success: []*pb.RequestOp{g.requestOp()}}
	if g.chance(2) {
		key, end := g.keyRange()
		r.Compare = []*pb.Compare{{Key: key, RangeEnd: end}}
	}
	if g.chance(2) {
		r.Failure = []*pb.RequestOp{g.requestOp()}
	}
	return r
}

func (g *AuthGenerator) requestOp() *pb.RequestOp {
	switch g.rng.IntN(5) {
	case 0:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: g.txn()}}
	case 1:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: g.deleteRange()}}
	case 2:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: g.put()}}
	}
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: g.rangeRequest()}}
}
