package compose

import (
	"context"
	"encoding/csv"
	"flag"
	"fmt"
	"maps"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/services/testutil"
	"github.com/holdfastdb/holdfast/tests/internal/history"
)

//nolint:gochecknoglobals // flags
var (
	composeFlag = flag.Bool("compose", false, "run the system of docker-compose.yml; needs a Docker engine and the images")
	jaegerFlag  = flag.Bool("jaeger", true, "ask Jaeger for traces; without it everything else is checked")
	programFlag = flag.String("compose-dir", "", "the absolute directory of the docker-compose to test, instead of bin")
)

// TestWholeSystem is one run of everything: the start, the proxies scaled, each service killed and cut off in turn, all under one load,
// and then requests that are found in Jaeger.
func TestWholeSystem(t *testing.T) {
	e := newEngine(t)
	defer e.down(t)
	begun := time.Now()
	e.up(t, usual())
	for _, service := range []string{"haproxy", "jaeger", "nats"} {
		if service == "jaeger" && !*jaegerFlag {
			continue
		}
		e.healthy(t, e.containers(t, service)[0])
	}
	t.Logf("everything is up and healthy after %v, clients at %s", time.Since(begun).Round(time.Second), e.address("HOLDFAST_CLIENT_PORT"))

	l := startLoad(t, e.address("HOLDFAST_CLIENT_PORT"), testutil.Seed(t))
	defer l.stopReaders()
	l.progress(t, "at the start")
	e.spread(t, 3)
	e.pages(t)
	e.console(t)
	refusalHasItsError(t, l.client)
	e.onlyTheBalancerNamesClients(t)
	e.unreadyProxyGetsNoClient(t)
	e.scale(t, l)
	e.changesAreSentOnce(t, l)
	for _, fault := range []struct {
		name string
		do   func(t *testing.T, service, container string) (heal func())
	}{{"killed", e.kill}, {"cut off", e.cut}} {
		for _, service := range []string{"proxy", "watch-hub", "lease-service", "nats", "jaeger", "leader", "follower", "haproxy"} {
			e.without(t, l, service, fault.name, fault.do)
		}
	}
	l.finish(t)
	dial := func() *clientv3.Client { return l.dial(t, "moved").Client }
	e.streamsLeaveASilentProxy(t, dial, e.freeze)
	e.streamsLeaveASilentProxy(t, dial, e.cut)
	e.backsUp(t, l.client)
	e.addsReplica(t, l.client)
	for id := range strings.FieldsSeq(e.must(t, "docker", "ps", "--all", "--quiet", "--filter", "label=com.docker.compose.project="+e.project)) {
		e.healthy(t, id)
	}
	if *jaegerFlag { // last: the record holds all writes that there are
		e.requestsAreFound(t)
	}
	e.servesWithoutALeader(t)
}

// pages gets what etcd answers in HTTP/1 on its client port.
func (e *engine) pages(t *testing.T) {
	t.Helper()
	for _, path := range []string{"/health", "/version", "/metrics"} {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+e.address("HOLDFAST_CLIENT_PORT")+path, http.NoBody)
		require.NoError(t, err)
		response, err := http.DefaultClient.Do(request)
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
		require.Equal(t, http.StatusOK, response.StatusCode, path)
	}
	for _, use := range []func(*http.Protocols, bool){(*http.Protocols).SetHTTP1, (*http.Protocols).SetUnencryptedHTTP2} {
		transport := &http.Transport{Protocols: &http.Protocols{}}
		use(transport.Protocols, true)
		response, err := (&http.Client{Transport: transport}).Post("http://"+e.address("HOLDFAST_CLIENT_PORT")+"/v3/kv/range", "", strings.NewReader(`{"key":"YQ=="}`))
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
		transport.CloseIdleConnections()
		require.Equal(t, http.StatusOK, response.StatusCode, "the JSON API over %s", response.Proto)
	}
}

// requestsAreFound finds each kind of request in Jaeger, across the services that it went through.
func (e *engine) requestsAreFound(t *testing.T) {
	t.Helper()
	client := (&load{address: e.address("HOLDFAST_CLIENT_PORT")}).dial(t, "traced")
	leaveTraces(t, client.Client)
	e.traced(t, "proxy", "etcdserverpb.KV/Put", "proxy", "consensus-node", "watch-hub")
	e.traced(t, "proxy", "etcdserverpb.KV/Range", "proxy", "consensus-node")
	e.traced(t, "proxy", "etcdserverpb.Lease/LeaseKeepAlive", "proxy", "lease-service")
	e.traced(t, "lease-service", "expire leases", "proxy", "consensus-node", "watch-hub", "lease-service")
}

// without takes one container of the service away, sees that everything goes on, and gives it back. Without the balancer nothing can.
func (e *engine) without(
	t *testing.T, l *load, service, how string, do func(t *testing.T, service, container string) (heal func()),
) {
	t.Helper()
	switch service {
	case "leader", "follower":
		service = e.member(t, l.client, service == "leader")
	case "jaeger":
		if !*jaegerFlag {
			return
		}
	}
	container, begun := e.containers(t, service)[0], time.Now()
	heal := do(t, service, container)
	if service != "haproxy" {
		l.progress(t, service+" "+how)
	}
	gone := time.Since(begun)
	heal()
	l.progress(t, service+" is back, having been "+how)
	e.recovered(t, container)
	t.Logf("%s %s: writes and watches went on within %v, and all was back after %v", service, how,
		gone.Round(10*time.Millisecond), time.Since(begun).Round(10*time.Millisecond))
}

// member is the name of the member that leads, or of one that does not; members are named for their services.
func (e *engine) member(t *testing.T, client *clientv3.Client, leads bool) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), recoverTimeout)
	defer cancel()
	status, err := client.Status(ctx, client.Endpoints()[0])
	require.NoError(t, err)
	members, err := client.MemberList(ctx)
	require.NoError(t, err)
	for _, m := range members.Members {
		if (m.ID == status.Leader) == leads {
			return m.Name
		}
	}
	require.Fail(t, "no such member", "leads %v of %v", leads, members.Members)
	return ""
}

// scale changes the number of proxies under load: new ones get clients, and removing some fails no call.
func (e *engine) scale(t *testing.T, l *load) {
	t.Helper()
	replicas := usual()
	replicas["proxy"] = 5
	e.up(t, replicas)
	l.progress(t, "with two more proxies")
	e.spread(t, 5)
	before := l.unknown()
	replicas["proxy"] = 2
	e.up(t, replicas)
	l.progress(t, "with two proxies")
	require.Len(t, e.containers(t, "proxy"), 2)
	require.ElementsMatch(t, before, l.unknown(), "calls whose outcome was lost while proxies drained")
	replicas["proxy"] = 3
	e.up(t, replicas)
	l.progress(t, "with three proxies again")
}

// changesAreSentOnce removes a proxy that has forwarded writes and has no answers yet. The clients
// get an unknown outcome. Neither the balancer nor the client's gRPC library may resend the writes.
func (e *engine) changesAreSentOnce(t *testing.T, l *load) {
	t.Helper()
	const changes = 60
	leader := e.member(t, l.client, true)
	pause, unpause := []string{"docker", "pause"}, []string{"docker", "unpause"}
	for _, m := range []string{"consensus-1", "consensus-2", "consensus-3"} {
		if m != leader {
			pause, unpause = append(pause, e.containers(t, m)...), append(unpause, e.containers(t, m)...)
		}
	}
	c := l.dial(t, "once")
	_, err := c.MemberList(t.Context())
	require.NoError(t, err)
	proxies := e.containers(t, "proxy")
	for _, proxy := range proxies {
		e.recovered(t, proxy)
	}

	// Without its followers the leader takes changes into its log and can answer none.
	e.must(t, pause...)
	var calls sync.WaitGroup
	var unknown atomic.Int64
	for i := range changes {
		put := history.Action{Kind: history.Put, Key: fmt.Sprintf("once/%d", i), Value: fmt.Sprintf("once-%d", i)}
		calls.Go(func() {
			if op := l.Do(t.Context(), c, history.Request{Then: []history.Action{put}}); op.Outcome == history.Unknown {
				unknown.Add(1)
			}
		})
	}
	proxy := e.proxyWithWrites(t, proxies, changes)
	e.must(t, "docker", "kill", proxy)
	e.must(t, unpause...)
	calls.Wait()
	e.must(t, "docker", "start", proxy)
	l.progress(t, "after a proxy died with changes under way")
	e.recovered(t, proxy)

	ctx, cancel := context.WithTimeout(t.Context(), recoverTimeout)
	defer cancel()
	stored, err := c.Get(ctx, "once/", clientv3.WithPrefix())
	require.NoError(t, err)
	for _, kv := range stored.Kvs {
		require.EqualValues(t, 1, kv.Version, "%s was put more than once", kv.Key)
	}
	require.Positive(t, unknown.Load(), "the proxy died without a change")
	t.Logf("a proxy died: of %d changes the outcome of %d was not known, and %d were carried out, each once", changes, unknown.Load(), len(stored.Kvs))
}

// proxyWithWrites waits until one of the proxies has so many writes in progress, and returns it.
func (e *engine) proxyWithWrites(t *testing.T, proxies []string, writes int) string {
	t.Helper()
	for begun := time.Now(); ; time.Sleep(pollPause / 10) {
		for _, proxy := range proxies {
			if open := e.openStreams(t, proxy); open["Put"]+open["Txn"] >= writes {
				return proxy
			}
		}
		require.Less(t, time.Since(begun), recoverTimeout, "no proxy has %d writes in progress", writes)
	}
}

// spread connects clients until the balancer has sent some to so many proxies.
func (e *engine) spread(t *testing.T, proxies int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), recoverTimeout)
	defer cancel()
	for {
		require.Equal(t, http.StatusOK, e.connect(ctx, t))
		connections := e.connections(ctx, t)
		maps.DeleteFunc(connections, func(_ string, n int) bool { return n == 0 })
		if len(connections) >= proxies {
			t.Logf("connections since the start of the balancer, by proxy: %v", connections)
			return
		}
		require.NoError(t, ctx.Err(), "fewer than %d proxies get connections: %v", proxies, connections)
		time.Sleep(pollPause)
	}
}

// connections returns how many connections each healthy proxy has got.
func (e *engine) connections(ctx context.Context, t *testing.T) map[string]int {
	t.Helper()
	connections := map[string]int{}
	for _, s := range e.servers(ctx, t) {
		if s.up && s.backend == "proxies" {
			connections[s.name] = s.total
		}
	}
	return connections
}

// server is a proxy in one of the balancer's backends, with its open connections and all since the balancer's start.
type server struct {
	backend, name  string
	up, failing    bool
	starting       bool // it does not get its full share yet
	current, total int
}

// servers is what the balancer itself counts.
func (e *engine) servers(ctx context.Context, t *testing.T) (all []server) {
	t.Helper()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+e.address("HOLDFAST_BALANCER_PORT")+"/;csv", http.NoBody)
	require.NoError(t, err)
	response, err := http.DefaultClient.Do(request)
	require.NoError(t, err)
	defer response.Body.Close()
	rows, err := csv.NewReader(response.Body).ReadAll()
	require.NoError(t, err)
	column := map[string]int{}
	for i, name := range rows[0] {
		column[strings.TrimPrefix(name, "# ")] = i
	}
	for _, row := range rows[1:] {
		if backend := row[column["pxname"]]; row[column["svname"]] == "BACKEND" ||
			!strings.HasPrefix(backend, "proxies") && !strings.HasPrefix(backend, "leaderless") {
			continue
		}
		current, err := strconv.Atoi(row[column["scur"]])
		require.NoError(t, err)
		total, err := strconv.Atoi(row[column["stot"]])
		require.NoError(t, err)
		all = append(all, server{
			backend: row[column["pxname"]], name: row[column["svname"]], up: row[column["status"]] == "UP", current: current, total: total,
			failing:  row[column["status"]] == "DOWN" || row[column["status"]] == "NOLB",
			starting: row[column["throttle"]] != "",
		})
	}
	return all
}
