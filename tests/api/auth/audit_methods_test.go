package auth

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/gorilla/websocket"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/genproto/googleapis/api/annotations"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// audited is a system with TLS and audit logs. Each call has its own connection, so its address identifies its lines.
type audited struct {
	*system
	dir, console string
	want         map[string]wantedLine // by client address

	mu   sync.Mutex
	used map[string]bool
}

// wantedLine describes the lines of one call. An empty method matches any.
type wantedLine struct{ what, method, user, certificate string }

func startAudited(t *testing.T, run starter, flags ...string) *audited {
	t.Helper()
	a := &audited{dir: t.TempDir(), want: map[string]wantedLine{}, used: map[string]bool{}}
	a.console = "https://" + localAddress(try(runner.FreePorts(t.Context(), "127.0.0.1")).ok(t)["n1"].Admin)
	extra := map[string][]string{}
	for _, name := range []string{"s1", "n1", "proxy1"} {
		extra[name] = append([]string{"--audit-log", filepath.Join(a.dir, name+".log")}, flags...)
		if name != "n1" {
			extra[name] = append(extra[name], "--listen-console-urls", a.console, "--cors=https://listed.example")
		}
	}
	a.system = start(t, run, framework.Options{TLS: true, Extra: extra})
	a.addUser(t, "nobody")
	a.addUser(t, "spare")
	a.addUser(t, "reader", read(matrixPrefix))
	return a
}

func eachAudited(t *testing.T, flags []string, test func(*testing.T, *audited)) {
	t.Helper()
	t.Parallel()
	for name, run := range map[string]starter{"standalone": framework.Standalone, "split": framework.Split} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a := startAudited(t, run, flags...)
			test(t, a)
			a.requireLines(t)
		})
	}
}

// requireLines waits until each expected call has lines, all with its caller's identity.
func (a *audited) requireLines(t *testing.T) {
	t.Helper()
	require.EventuallyWithT(t, func(ct *assert.CollectT) {
		problems := map[string]string{}
		for address, want := range a.want {
			problems[address] = want.what + ": no line"
		}
		files, _ := filepath.Glob(filepath.Join(a.dir, "*.log"))
		for _, file := range files {
			data, err := os.ReadFile(file)
			require.NoError(ct, err)
			for text := range bytes.Lines(data) {
				var got struct{ User, Certificate, Client, Method string }
				require.NoError(ct, json.Unmarshal(text, &got))
				switch want, ok := a.want[got.Client]; {
				case !ok:
				case got.User != want.user || got.Certificate != want.certificate || want.method != "" && got.Method != want.method:
					problems["wrong "+got.Client] = fmt.Sprintf("%s: logged as %+v", want.what, got)
					fallthrough
				default:
					delete(problems, got.Client)
				}
			}
		}
		require.Empty(ct, slices.Sorted(maps.Values(problems)), "of %d calls", len(a.want))
	}, timeout, 5*poll)
}

// attempt is one call on a new connection.
type attempt struct {
	*audited
	t       *testing.T
	tls     *tls.Config
	header  http.Header
	address string
}

func (a *audited) attempt(t *testing.T, commonName, token string) *attempt {
	t.Helper()
	c := &attempt{audited: a, t: t, tls: a.TLSConfig(t, commonName), header: http.Header{}}
	if token != "" {
		c.header.Set("Authorization", token)
	}
	return c
}

// dial connects from an address that no other attempt has used. It binds the port before it connects, because
// the kernel may otherwise give it the port of another client's connection to a different server.
func (c *attempt) dial(ctx context.Context, network, address string) (net.Conn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}}
	for {
		conn, err := dialer.DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		if c.address = conn.LocalAddr().String(); !c.used[c.address] {
			c.used[c.address] = true
			return conn, nil
		}
		conn.Close()
	}
}

func (c *attempt) expect(line wantedLine) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.want[c.address] = line
}

func (c *attempt) grpc(endpoint string, m api.Method, request proto.Message) string {
	conn := try(grpc.NewClient("passthrough:///"+framework.HostPort(c.t, endpoint), grpc.WithTransportCredentials(credentials.NewTLS(c.tls)),
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) { return c.dial(ctx, "tcp", address) }))).ok(c.t)
	defer conn.Close()
	caller := newClient(conn)
	if token := c.header.Get("Authorization"); token != "" {
		caller = caller.withToken(token)
	}
	return call(bounded(c.t), caller, m, request)
}

// http returns the first line of the response.
func (c *attempt) http(method, url string, body []byte) string {
	request := try(http.NewRequestWithContext(bounded(c.t), method, url, bytes.NewReader(body))).ok(c.t)
	request.Header, request.Host = c.header, c.header.Get("Host")
	transport := &http.Transport{TLSClientConfig: c.tls, DialContext: c.dial, ForceAttemptHTTP2: true}
	defer transport.CloseIdleConnections()
	response, err := transport.RoundTrip(request)
	require.NoError(c.t, err)
	defer response.Body.Close()
	line, _ := bufio.NewReader(response.Body).ReadString('\n') // the last line has no end
	return line
}

// webSocket returns the first message, or the response that refuses the upgrade.
func (c *attempt) webSocket(url string, body []byte) string {
	dialer := websocket.Dialer{TLSClientConfig: c.tls, NetDialContext: c.dial}
	conn, response, err := dialer.DialContext(bounded(c.t), "wss"+strings.TrimPrefix(url, "https"), c.header)
	require.NotNil(c.t, response, err)
	defer response.Body.Close()
	if err != nil {
		line, _ := bufio.NewReader(response.Body).ReadString('\n')
		return line
	}
	defer conn.Close()
	_ = conn.WriteMessage(websocket.TextMessage, body) // the server stops reading a huge one
	_, message, _ := conn.ReadMessage()                // a refused Observe ends without one
	return string(message)
}

// protocols returns the ways in which a method can be called.
func (a *audited) protocols(t *testing.T, m api.Method) map[string]func(*attempt, proto.Message) string {
	t.Helper()
	endpoint := a.Endpoints()[0]
	all := map[string]func(*attempt, proto.Message) string{"gRPC": func(c *attempt, r proto.Message) string { return c.grpc(endpoint, m, r) }}
	if a.split() && slices.Contains([]string{"KV", "Cluster", "Maintenance", "Auth"}, strings.TrimPrefix(m.Service, "etcdserverpb.")) {
		all["admin port"] = func(c *attempt, r proto.Message) string { return c.grpc(a.AdminURL("n1"), m, r) }
	}
	schema := try(protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(m.Service + "." + m.Name))).ok(t)
	if path := proto.GetExtension(schema.Options(), annotations.E_Http).(*annotations.HttpRule).GetPost(); path != "" {
		all["JSON"] = func(c *attempt, r proto.Message) string {
			return c.http(http.MethodPost, endpoint+path, try(protojson.Marshal(r)).ok(t))
		}
		all["WebSocket"] = func(c *attempt, r proto.Message) string {
			return c.webSocket(endpoint+path, try(protojson.Marshal(r)).ok(t))
		}
	}
	return all
}

// effective returns a request that needs a permission, and that changes something or fails if the method can write.
func (a *audited) effective(t *testing.T, root client, m api.Method) proto.Message {
	t.Helper()
	name := fmt.Appendf(nil, "%s%d", matrixPrefix, len(a.used))
	key := append(slices.Clone(name), "/key"...)
	leader := func() *v3electionpb.LeaderKey {
		return &v3electionpb.LeaderKey{Name: name, Key: key, Lease: matrixLease, Rev: root.put(t, string(key)).ok(t).GetHeader().GetRevision()}
	}
	byLabel := rows(a.PeerURL(a.members()[0]))[m.Name]
	switch m.Name {
	case "DeleteRange":
		return &pb.DeleteRangeRequest{Key: leader().GetKey()}
	case "Txn":
		return byLabel["put"]
	case "Alarm":
		return byLabel["deactivate"]
	case "UserDelete", "RoleDelete":
		return byLabel["unknown"]
	case "LeaseRevoke":
		return &pb.LeaseRevokeRequest{ID: root.leaseWith(t, string(key), 600)}
	case "Lock":
		return &v3lockpb.LockRequest{Name: name, Lease: matrixLease}
	case "Unlock":
		return &v3lockpb.UnlockRequest{Key: leader().GetKey()}
	case "Campaign":
		return &v3electionpb.CampaignRequest{Name: name, Lease: matrixLease}
	case "Proclaim":
		return &v3electionpb.ProclaimRequest{Leader: leader()}
	case "Resign":
		return &v3electionpb.ResignRequest{Leader: leader()}
	}
	require.NotEmpty(t, byLabel, "add %s to rows", m.FullName())
	return byLabel[slices.Min(slices.Collect(maps.Keys(byLabel)))]
}

// refusal matches the outcome of a call that was refused for its identity. A refused Observe just ends.
var refusal = regexp.MustCompile(`permission denied|user name is empty|user name not found|invalid auth token|CommonName of client|^ended without|^$`)

// callEverything calls each method over each protocol.
func (a *audited) callEverything(t *testing.T, caller identity) {
	t.Helper()
	var root client
	token := caller.token
	login := func() {
		if root = a.root(t); caller.user != "" {
			token = a.login(t, caller.user)
		}
	}
	login()
	for m := range api.Methods() {
		if m.Service == "" {
			continue
		}
		for protocol, send := range a.protocols(t, m) {
			c := a.attempt(t, caller.commonName, token)
			outcome := send(c, a.effective(t, root, m))
			want := wantedLine{what: fmt.Sprintf("%s over %s by %s", m.Name, protocol, caller.label), method: m.Name, user: caller.user, certificate: caller.commonName}
			if (a.enabled || m.Name == "AuthEnable") && token == "" && (protocol == "gRPC" || protocol == "admin port") {
				want.user = caller.commonName
			}
			if m.Name == "Authenticate" {
				want.user = ""
			}
			if strings.HasPrefix(m.Service, "v3") { // logged as the calls that they make
				want.method = ""
			}
			if m.Writes || m.MayWrite || refusal.MatchString(outcome) {
				c.expect(want)
			}
			switch {
			case refusal.MatchString(outcome):
			case m.Name == "AuthEnable" && !a.enabled:
				try(a.first.withToken(a.login(t, "root")).AuthDisable(bounded(t), &pb.AuthDisableRequest{})).ok(t)
				a.awaitAuth(t)
			case m.Name == "AuthDisable" && a.enabled:
				a.enable(t)
				login()
			}
		}
	}
}

// awaitAuth waits until the first endpoint has learned of the last change of the auth setting.
func (a *audited) awaitAuth(t *testing.T) {
	t.Helper()
	require.Equal(t, a.enabled, try(a.first.AuthStatus(bounded(t), &pb.AuthStatusRequest{})).ok(t).GetEnabled())
}

func TestAuditLogCoversEveryMethod(t *testing.T) {
	eachAudited(t, nil, func(t *testing.T, a *audited) {
		t.Helper()
		grantMatrixLease(t, a.system)
		a.first.put(t, matrixElection+"/leader").ok(t)
		a.callEverything(t, identity{label: "a certificate while auth is off", commonName: "alice"})
		a.enable(t)
		for _, caller := range []identity{
			{label: "no identity"},
			{label: "a bad token", token: badToken},
			{label: "a token without rights", user: "nobody"},
			{label: "root's token", user: "root"},
			{label: "a certificate without rights", commonName: "nobody"},
			{label: "an unknown certificate", commonName: "unknown"},
			{label: "root's certificate", commonName: "root"},
		} {
			a.callEverything(t, caller)
		}
	})
}

// Without --client-cert-auth a certificate is no user, but it still shows who called.
func TestAuditLogCoversRequestsThatAreNeverServed(t *testing.T) {
	eachAudited(t, []string{"--client-cert-auth=false"}, func(t *testing.T, a *audited) {
		t.Helper()
		a.enable(t)
		token, endpoint := a.login(t, "nobody"), a.Endpoints()[0]
		check := func(what, method string, send func(*attempt)) {
			c := a.attempt(t, "laptop", token)
			send(c)
			c.expect(wantedLine{what: what, method: method, user: "nobody", certificate: "laptop"})
		}
		huge := make([]byte, 5<<20)
		for m := range api.Methods() {
			request := map[string]proto.Message{
				"Put": &pb.PutRequest{Key: huge}, "Txn": onSuccess(putOp(&pb.PutRequest{Key: huge})), "Lock": &v3lockpb.LockRequest{Name: huge},
			}[m.Name]
			if request == nil {
				continue
			}
			for protocol, send := range a.protocols(t, m) {
				check("a huge "+m.Name+" over "+protocol, m.Name, func(c *attempt) { send(c, request) })
			}
		}
		check("malformed JSON", "Txn", func(c *attempt) { c.http(http.MethodPost, endpoint+"/v3beta/kv/txn", []byte("{")) })
		for method, url := range map[string]string{"DeleteRange": endpoint + "/v3/kv/deleterange", "Console": a.console + "/api/login"} {
			check("a foreign page", method, func(c *attempt) {
				c.header.Set("Origin", "https://other.example")
				c.http(http.MethodPost, url, nil)
			})
		}
		check("a foreign host name", "Console", func(c *attempt) {
			c.header.Set("Host", "other.example")
			c.http(http.MethodGet, a.console+"/api/session", nil)
		})
		for page, method := range map[string]string{
			"overview": "Console", "tail": "Console", "load": "Load", "storage": "Storage", "history?key=6b": "Range",
		} {
			check("the console's "+page, method, func(c *attempt) { c.http(http.MethodGet, a.console+"/api/"+page, nil) })
		}
	})
}

// The users of new tokens must be looked up, however many calls are refused at once.
func TestAuditLogNamesEveryUserInABurstOfRefusals(t *testing.T) {
	eachAudited(t, nil, func(t *testing.T, a *audited) {
		t.Helper()
		a.enable(t)
		var callers []client
		for range 200 {
			callers = append(callers, a.first.withToken(a.login(t, "nobody")))
		}
		var calls sync.WaitGroup
		for _, c := range callers {
			calls.Go(func() { assert.Error(t, c.get(t, "key").err) })
		}
		calls.Wait()
		require.EventuallyWithT(t, func(ct *assert.CollectT) {
			lines, _ := auditLines(ct, a.dir)
			require.Len(ct, slices.DeleteFunc(lines, func(line string) bool { return line != "nobody Range [{get key}] 0 refused" }), len(callers))
		}, timeout, poll)
	})
}

// A follower answers a forwarded call before it has applied that call, or the ones just before it.
func TestAuditLogOfAFollowerUsesTheCurrentAuthState(t *testing.T) {
	t.Parallel()
	a := startAudited(t, framework.Split)
	leader := newClient(a.Conn(t, a.AdminURL("n2")))
	admin := a.ClientAt(t, a.AdminURL("n2"))
	id := try(admin.Status(bounded(t), a.AdminURL("n2"))).ok(t).Header.GetMemberId()
	try(a.Client(t).MoveLeader(bounded(t), id)).ok(t)
	send := func(id consensusv1.Method, request proto.Message, user string) {
		c, m := a.attempt(t, "root", ""), api.MethodByID(id)
		c.grpc(a.AdminURL("n1"), m, request)
		c.expect(wantedLine{what: m.Name, method: m.Name, user: user, certificate: "root"})
	}
	for range 20 {
		send(consensusv1.Method_METHOD_AUTH_ENABLE, &pb.AuthEnableRequest{}, "root")
		try(leader.withToken(a.login(t, "root")).AuthDisable(bounded(t), &pb.AuthDisableRequest{})).ok(t)
		send(consensusv1.Method_METHOD_PUT, &pb.PutRequest{Key: []byte("key")}, "")
	}
	a.requireLines(t)
}
