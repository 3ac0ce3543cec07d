package authorize

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/auth"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/lease"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/testutil"
)

func change(t *testing.T, table *auth.Table, requests ...*pb.InternalRaftRequest) *apply.View {
	t.Helper()
	for _, request := range requests {
		_, err := table.Change(request, nil, &dbformat.Batch{})
		require.NoError(t, err)
	}
	return &apply.View{Auth: table.View(), Leases: lease.New().View()}
}

func enabled(t *testing.T) (*auth.Table, *apply.View) {
	t.Helper()
	table := auth.New()
	return table, change(t, table,
		&pb.InternalRaftRequest{AuthUserAdd: &pb.AuthUserAddRequest{Name: auth.Root}},
		&pb.InternalRaftRequest{AuthUserGrantRole: &pb.AuthUserGrantRoleRequest{User: auth.Root, Role: auth.Root}},
		&pb.InternalRaftRequest{AuthEnable: &pb.AuthEnableRequest{}})
}

func TestEveryMethodHasItsRule(t *testing.T) {
	for m := range api.Methods() {
		if m.ID != consensusv1.Method_METHOD_UNSPECIFIED && m.ID != consensusv1.Method_METHOD_AUTHORIZE {
			require.Equal(t, m.Access == api.ByRequest, rules[m.ID] != nil, m.ID)
		}
	}
}

// This covers the calls that no client can make, such as the read barrier of an older proxy's watch.
func TestAnonymousCallsAreRefused(t *testing.T) {
	_, state := enabled(t)
	var admitted []consensusv1.Method
	for number := range len(consensusv1.Method_name) + 1 {
		call := &consensusv1.Call{Method: consensusv1.Method(number)}
		switch _, err := (Checker{}).Check(state, call); {
		case err == nil:
			admitted = append(admitted, call.GetMethod())
		case call.GetMethod() == consensusv1.Method_METHOD_USER_GET: // of the empty name
			require.Equal(t, rpctypes.ErrGRPCUserNotFound, err)
		default:
			require.Equal(t, rpctypes.ErrGRPCUserEmpty, err, call.GetMethod())
		}
	}
	require.Equal(t, []consensusv1.Method{
		consensusv1.Method_METHOD_CHECK, consensusv1.Method_METHOD_AUTH_STATUS, consensusv1.Method_METHOD_AUTHENTICATE,
	}, admitted)
}

func TestAMemberThatMissedAChangeServesNoClient(t *testing.T) {
	_, later := enabled(t)
	stale := change(t, auth.New())
	call := &consensusv1.Call{Method: consensusv1.Method_METHOD_RANGE, MinAuthVersion: uint64(later.Auth.Version())}
	_, err := Checker{}.CheckLocal(stale, call)
	require.Equal(t, rpctypes.ErrGRPCNoLeader, err)
	call.Credentials = api.InternalCredentials()
	_, err = Checker{}.CheckLocal(stale, call)
	require.NoError(t, err, "health checks still work")
}

func TestNoAllocationWhileAuthIsOff(t *testing.T) {
	state, call := change(t, auth.New()), &consensusv1.Call{Method: consensusv1.Method_METHOD_PUT}
	require.Zero(t, testing.AllocsPerRun(10, func() { _, _ = Checker{}.CheckLocal(state, call) }))
}

func TestASimpleTokenLastsWhileItIsUsed(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		const ttl = 100 * time.Second
		table, _ := enabled(t)
		checker := Checker{Tokens: Tokens{Simple: NewSimpleTokens(ttl)}}
		began := time.Now()
		checker.Tokens.Simple.Clock.start(1, func() time.Duration { return time.Since(began) }, func() bool { return true })
		token, command := checker.Tokens.Simple.create()
		require.NoError(t, table.Login(auth.Root, table.View().Revision(), command.GetLogin(), &dbformat.Batch{}))
		var state atomic.Pointer[apply.View]
		state.Store(change(t, table))
		var entries atomic.Int64
		go checker.Tokens.Simple.Extend(t.Context(), func() *auth.View { return state.Load().Auth },
			func(_ context.Context, call *consensusv1.Call) (*consensusv1.Answer, error) {
				request := &journalv1.ExtendTokens{}
				err := request.UnmarshalVT(call.GetRequest())
				table.Extend(request, &dbformat.Batch{})
				state.Store(&apply.View{Auth: table.View()})
				entries.Add(1)
				return nil, err
			})
		call := &consensusv1.Call{Method: consensusv1.Method_METHOD_DEFRAGMENT, Credentials: &consensusv1.Credentials{Token: []byte(token)}}
		use := func(after time.Duration) (Identity, error) {
			time.Sleep(after)
			defer synctest.Wait()
			return checker.Check(state.Load(), call)
		}
		for range 300 {
			_, err := use(time.Second)
			require.NoError(t, err)
		}
		require.LessOrEqual(t, entries.Load(), int64(30), "one entry per tenth of the TTL")
		id, err := use(ttl - time.Millisecond)
		require.NoError(t, err)
		_, err = use(ttl + ttl/10)
		require.Equal(t, rpctypes.ErrGRPCInvalidAuthToken, err)

		call.Credentials = id.Lasting(call.GetCredentials())
		_, err = use(10 * ttl)
		require.NoError(t, err, "a session does not expire")
		state.Store(change(t, table, &pb.InternalRaftRequest{AuthUserChangePassword: &pb.AuthUserChangePasswordRequest{Name: auth.Root}}))
		_, err = use(0)
		require.Equal(t, rpctypes.ErrGRPCInvalidAuthToken, err)
	})
}

func TestRefusedLoginsDoNotFloodTheLog(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		_, state := enabled(t)
		var log bytes.Buffer
		s := &Service{Backend: &backend.Backend{Logger: slog.New(slog.NewTextHandler(&log, nil))}}
		refuse := func() {
			require.Equal(t, rpctypes.ErrGRPCAuthFailed, s.verify(t.Context(), state.Auth, &pb.AuthenticateRequest{Name: "nobody"}))
		}
		for range 1000 {
			refuse()
		}
		require.Equal(t, 100, strings.Count(log.String(), "login refused"))
		time.Sleep(time.Second)
		refuse()
		require.Contains(t, log.String(), "skipped_before=900")
	})
}
