package auth

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// identity is a kind of caller. It logs in as user, or sends token; with TLS its certificate has commonName.
type identity struct{ label, user, token, commonName string }

// badToken has the form of etcd's simple tokens, with a log index that has been applied.
const badToken = "aaaaaaaaaaaaaaaa.1"

func tokenIdentities() []identity {
	return []identity{
		{label: "no identity"},
		{label: "bad token", token: badToken},
		{label: "no rights", user: "nobody"},
		{label: "read only", user: "reader"},
		{label: "write only", user: "writer"},
		{label: "exact range", user: "owner"},
		{label: "root", user: "root"},
	}
}

func certificateIdentities() []identity {
	return []identity{
		{label: "empty name"},
		{label: "unknown user", commonName: "unknown"},
		{label: "read only", commonName: "reader"},
		{label: "exact range", commonName: "owner"},
		{label: "bad token with root's certificate", commonName: "root", token: badToken},
		{label: "token with root's certificate", commonName: "root", user: "reader"},
		{label: "root", commonName: "root"},
	}
}

// cell is one request by one kind of caller.
type cell struct{ method, request, caller string }

// outcomes holds the code and text of each cell's result.
type outcomes map[cell]string

const (
	succeeded        = "OK"
	migrationService = "holdfast.migration.v1.Migration"
	changelogService = "holdfast.changelog.v1.Changelog"
	historyService   = "holdfast.history.v1.History"
)

func describe(err error) string {
	if err == nil || errors.Is(err, io.EOF) {
		return succeeded
	}
	return fmt.Sprintf("%s: %s", status.Code(err), status.Convert(err).Message())
}

func TestEveryMethodHasARow(t *testing.T) {
	var names []string
	for method := range api.Methods() {
		if method.FullName() != "" {
			names = append(names, method.Name)
			require.NotEmpty(t, rows("")[method.Name], "add %s to rows", method.FullName())
		}
	}
	require.ElementsMatch(t, names, slices.Collect(maps.Keys(rows(""))))
}

func TestMatrixWithTokens(t *testing.T) {
	t.Parallel()
	compareWithEtcd(t, framework.Options{}, tokenIdentities(), func(t *testing.T, _ *system, got outcomes) {
		t.Helper()
		t.Run("no call is unguarded", func(t *testing.T) { noCallIsUnguarded(t, got) })
	})
}

// Every process has a certificate for root from the clients' CA, which must change no outcome.
func TestMatrixWithCertificates(t *testing.T) {
	t.Parallel()
	options := framework.Options{TLS: true, WithSecret: true, Before: useRootCertificates()}
	compareWithEtcd(t, options, certificateIdentities(), func(t *testing.T, s *system, _ outcomes) {
		t.Helper()
		t.Run("inner certificates and metadata are no identity", func(t *testing.T) { onlyClientCredentialsIdentify(t, s) })
	})
}

// compareWithEtcd runs the matrix on etcd and on each kind of port, and then more on the same system.
func compareWithEtcd(t *testing.T, options framework.Options, callers []identity, more func(*testing.T, *system, outcomes)) {
	t.Helper()
	oracle := startMatrix(t, framework.Etcd, framework.Options{TLS: options.TLS})
	want := runMatrix(t, oracle, oracle.Endpoints()[0], callers)
	oracle.Stop(t)
	check := func(t *testing.T, s *system, endpoint string, admin bool) {
		t.Helper()
		got := runMatrix(t, s, endpoint, callers)
		require.Len(t, got, len(want))
		for c, etcds := range want {
			switch service := serviceOf(c.method); { // etcd lacks these, so a method that needs the same permission stands in
			case service == migrationService, service == changelogService:
				etcds = want[cell{"UserList", "", c.caller}]
			case c.method == "ListChanges":
				etcds = want[cell{"Range", c.request, c.caller}]
			case c.method == "ResolveTime":
				etcds = want[cell{"MemberList", "linearizable", c.caller}]
			}
			if expected := expectedOutcome(c, etcds, admin); got[c] != expected {
				t.Errorf("%s (%s) by %s: got %q, want %q", c.method, c.request, c.caller, got[c], expected)
			}
		}
		more(t, s, got)
	}
	t.Run("standalone", func(t *testing.T) {
		s := startMatrix(t, framework.Standalone, options)
		check(t, s, s.Endpoints()[0], false)
	})
	t.Run("split", func(t *testing.T) {
		s := startMatrix(t, framework.Split, options)
		t.Run("proxy", func(t *testing.T) { check(t, s, s.Endpoints()[1], false) })
		t.Run("admin port of a follower", func(t *testing.T) {
			_, follower := s.roles(t)
			check(t, s, s.AdminURL(follower), true)
		})
	})
	t.Run("balanced", func(t *testing.T) {
		s := startMatrix(t, framework.Balanced, options)
		check(t, s, s.Endpoints()[0], false)
	})
}

// expectedOutcome applies the intended differences to etcd's outcome. admin selects a follower's admin port.
func expectedOutcome(c cell, etcds string, admin bool) string {
	proxyOnly := []string{"etcdserverpb.Watch", "etcdserverpb.Lease", "v3lockpb.Lock", "v3electionpb.Election", migrationService, changelogService, historyService}
	switch {
	case admin && slices.Contains(proxyOnly, serviceOf(c.method)):
		return "Unimplemented: unknown service " + serviceOf(c.method)
	case c.method == "Import" && etcds == succeeded:
		return "InvalidArgument: holdfast: invalid import step: it needs a claim and an action, and only a new claim has sequence 0"
	case c == cell{"Txn", "empty", "no identity"}: // it would reveal the revision
		return describe(rpctypes.ErrGRPCUserEmpty)
	case admin && c.method == "MoveLeader" && c.caller == "root": // the oracle is a leader
		return describe(rpctypes.ErrGRPCNotLeader)
	}
	return etcds
}

func serviceOf(name string) string {
	all := slices.Collect(api.Methods())
	return all[slices.IndexFunc(all, func(m api.Method) bool { return m.Name == name })].Service
}

// CVE-2026-33413: this holds whatever etcd answers.
func noCallIsUnguarded(t *testing.T, got outcomes) {
	open := []string{"Authenticate", "AuthStatus"}
	needNoRights := []cell{
		{method: "Txn", request: "empty"},
		{method: "LeaseGrant"},
		{method: "LeaseKeepAlive", request: "unknown"},
		{method: "LeaseTimeToLive"},
		{method: "LeaseTimeToLive", request: "unknown"},
		{method: "MemberList"},
		{method: "MemberList", request: "linearizable"},
		{method: "Status"},
		{method: "ResolveTime"},
		{method: "Alarm", request: "get"},
	}
	for c, outcome := range got {
		if slices.Contains(open, c.method) {
			continue
		}
		if c.caller == "no identity" || c.caller == "bad token" ||
			c.caller == "no rights" && !slices.Contains(needNoRights, cell{method: c.method, request: c.request}) {
			assert.NotEqual(t, succeeded, outcome, "%+v", c)
		}
	}
}

func startMatrix(t *testing.T, run starter, options framework.Options) *system {
	t.Helper()
	s := start(t, run, options, "--strict-reconfig-check=false") // a new cluster counts as unhealthy
	s.addUser(t, "nobody")
	s.addUser(t, "spare")
	s.addUser(t, "reader", read(matrixPrefix))
	s.addUser(t, "writer", write(matrixPrefix))
	s.addUser(t, "owner", readWrite(matrixPrefix))
	s.first.put(t, matrixElection+"/leader").ok(t)
	s.enable(t)
	grantMatrixLease(t, s)
	return s
}

func grantMatrixLease(t *testing.T, s *system) {
	t.Helper()
	root := s.root(t)
	try(root.LeaseGrant(bounded(t), &pb.LeaseGrantRequest{ID: matrixLease, TTL: 600})).ok(t)
	try(root.Put(bounded(t), &pb.PutRequest{Key: []byte(matrixPrefix + "leased"), Lease: matrixLease})).ok(t)
}

func runMatrix(t *testing.T, s *system, endpoint string, callers []identity) outcomes {
	t.Helper()
	all, got := rows(s.PeerURL(s.members()[0])), outcomes{}
	for _, caller := range callers {
		c := caller.connect(t, s, endpoint)
		for method := range api.Methods() {
			for _, label := range slices.Sorted(maps.Keys(all[method.Name])) {
				outcome := call(bounded(t), c, method, all[method.Name][label])
				got[cell{method.Name, label, caller.label}] = outcome
				switch {
				case outcome == succeeded && method.Name == "LeaseRevoke":
					grantMatrixLease(t, s)
				case outcome == succeeded && method.Name == "AuthDisable":
					s.enable(t)
					c = caller.connect(t, s, endpoint)
				}
			}
		}
	}
	return got
}

func (id identity) connect(t *testing.T, s *system, endpoint string) client {
	t.Helper()
	c := newClient(s.ConnAs(t, id.commonName, endpoint))
	switch {
	case id.user != "":
		return c.withToken(s.login(t, id.user))
	case id.token != "":
		return c.withToken(id.token)
	}
	return c
}

// call sends one request. The outcome of a stream that has no end is that of its first response.
func call(ctx context.Context, c client, method api.Method, request proto.Message) string {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if !method.ServerStreams {
		return describe(c.conn.Invoke(ctx, method.FullName(), request, &emptypb.Empty{}))
	}
	stream, err := c.conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: method.ClientStreams}, method.FullName())
	if err != nil {
		return describe(err)
	}
	_ = stream.SendMsg(request) // RecvMsg returns the cause of a failure
	if method.Name == "Watch" {
		var r pb.WatchResponse
		if err = stream.RecvMsg(&r); err == nil && r.GetCanceled() {
			return fmt.Sprintf("created=%t id=%d: %s", r.GetCreated(), r.GetWatchId(), r.GetCancelReason())
		}
		return describe(err)
	}
	if err = stream.RecvMsg(&emptypb.Empty{}); errors.Is(err, io.EOF) {
		return "ended without a response"
	}
	for err == nil && !method.ClientStreams && method.Name != "Observe" {
		err = stream.RecvMsg(&emptypb.Empty{})
	}
	return describe(err)
}
