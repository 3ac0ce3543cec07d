package compose

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"
)

// traceTimeout bounds the way of a span to Jaeger's answers: batches in the service and in Jaeger, and a slow machine.
const traceTimeout = 60 * time.Second

// jaegerTrace is a trace as returned by Jaeger's query API.
type jaegerTrace struct {
	TraceID string `json:"traceID"`
	Spans   []struct {
		ID      string `json:"spanID"`
		Name    string `json:"operationName"`
		Process string `json:"processID"`
		Tags    []struct {
			Key   string `json:"key"`
			Value any    `json:"value"`
		} `json:"tags"`
		References []struct {
			Kind string `json:"refType"`
			Span string `json:"spanID"`
		} `json:"references"`
	} `json:"spans"`
	Processes map[string]struct {
		Service string `json:"serviceName"`
	} `json:"processes"`
}

// services are those that have spans in the trace, each once.
func (j *jaegerTrace) services() []string {
	var names []string
	for _, s := range j.Spans {
		names = append(names, j.Processes[s.Process].Service)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (j *jaegerTrace) String() string {
	var out strings.Builder
	for _, s := range j.Spans {
		fmt.Fprintf(&out, "%s: %s [%s] %v\n", j.Processes[s.Process].Service, s.Name, s.ID, s.References)
	}
	return out.String()
}

// traces asks Jaeger for the newest traces that match a query.
func (e *engine) traces(ctx context.Context, query url.Values) ([]jaegerTrace, error) {
	query.Set("limit", "100")
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+e.address("HOLDFAST_JAEGER_PORT")+"/api/traces?"+query.Encode(), http.NoBody)
	if err != nil {
		return nil, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		body, _ := io.ReadAll(response.Body)
		return nil, fmt.Errorf("jaeger answers %s: %s", response.Status, body)
	}
	var answer struct {
		Data []jaegerTrace `json:"data"`
	}
	return answer.Data, json.NewDecoder(response.Body).Decode(&answer)
}

// traced waits until Jaeger has a trace that starts with the given service and operation and has
// spans from all of services.
func (e *engine) traced(t *testing.T, service, operation string, services ...string) {
	t.Helper()
	slices.Sort(services)
	ctx, cancel := context.WithTimeout(t.Context(), traceTimeout)
	defer cancel()
	var last string
	for {
		traces, err := e.traces(ctx, url.Values{"service": {service}, "operation": {operation}})
		last = fmt.Sprint(len(traces), " traces, ", err)
		for _, trace := range traces {
			last = trace.String()
			if slices.Equal(trace.services(), services) {
				t.Logf("%s of %s in Jaeger:\n%s", operation, service, &trace)
				return
			}
		}
		select {
		case <-ctx.Done():
			require.Fail(t, "no whole trace", "%s of %s through %v; the last of them: %s", operation, service, services, last)
		case <-time.After(pollPause):
		}
	}
}

// leaveTraces makes each kind of request once: a write with a watcher, a read, a keepalive, and a lease that expires under a watched
// key.
func leaveTraces(t *testing.T, client *clientv3.Client) {
	t.Helper()
	const key = "traced"
	ctx, cancel := context.WithTimeout(t.Context(), traceTimeout)
	defer cancel()
	watch := client.Watch(clientv3.WithRequireLeader(ctx), key, clientv3.WithCreatedNotify())
	first, ok := <-watch
	require.True(t, ok && first.Created, "%v", first.Err())
	lease, err := client.Grant(ctx, 2)
	require.NoError(t, err)
	_, err = client.KeepAliveOnce(ctx, lease.ID)
	require.NoError(t, err)
	_, err = client.Put(ctx, key, "v", clientv3.WithLease(lease.ID))
	require.NoError(t, err)
	_, err = client.Get(ctx, key)
	require.NoError(t, err)
	for r := range watch {
		require.NoError(t, r.Err())
		for _, event := range r.Events {
			if event.Type == clientv3.EventTypeDelete {
				return // the lease has expired
			}
		}
	}
	require.Fail(t, "the watch ended before the lease did", "%v", ctx.Err())
}

// tag returns the first value of an attribute in the trace, or nil.
func (j *jaegerTrace) tag(key string) any {
	for _, s := range j.Spans {
		for _, tag := range s.Tags {
			if tag.Key == key {
				return tag.Value
			}
		}
	}
	return nil
}

// TestSlowPutInJaeger has a system of its own, so that no other call uses up the limit on kept traces.
func TestSlowPutInJaeger(t *testing.T) {
	e := newEngine(t)
	if !*jaegerFlag {
		t.Skip("needs Jaeger")
	}
	defer e.down(t)
	e.up(t, scales{"proxy": 1, "watch-hub": 1, "lease-service": 1})
	for _, service := range []string{"haproxy", "jaeger"} {
		e.healthy(t, e.containers(t, service)[0])
	}
	e.must(t, "go", "run", "./tests/operate/trace/example",
		"-endpoint", e.address("HOLDFAST_CLIENT_PORT"), "-collector", "http://"+e.address("HOLDFAST_OTLP_GRPC_PORT"))
	e.traced(t, "example", "checkout", "example", "proxy", "consensus-node", "watch-hub")
	e.slowPutIsFound(t, (&load{address: e.address("HOLDFAST_CLIENT_PORT")}).dial(t, "slow").Client)
}

// slowPutIsFound delays a put that is not sampled by pausing both followers, and finds it by its key.
func (e *engine) slowPutIsFound(t *testing.T, client *clientv3.Client) {
	t.Helper()
	const key, id = "/slow/put", "5af7651916cd43dd8448eb211c80319c"
	leader := e.member(t, client, true)
	followers := slices.DeleteFunc([]string{"consensus-1", "consensus-2", "consensus-3"}, func(name string) bool {
		return name == leader
	})
	containers := []string{e.containers(t, followers[0])[0], e.containers(t, followers[1])[0]}
	ctx := metadata.AppendToOutgoingContext(t.Context(), "traceparent", "00-"+id+"-b7ad6b7169203331-00")
	e.must(t, append([]string{"docker", "pause"}, containers...)...)
	ctx, cancel := context.WithTimeout(ctx, 600*time.Millisecond) // less than the leader waits for a quorum
	defer cancel()
	_, err := client.Put(ctx, key, "v")
	e.must(t, append([]string{"docker", "unpause"}, containers...)...)
	require.Error(t, err)

	put := e.find(t, "holdfast.key:"+key)
	t.Logf("the slow put in Jaeger:\n%s", put)
	require.Equal(t, id, put.TraceID)
	require.Equal(t, "ack", put.tag("holdfast.longest_stage"))
	require.Contains(t, followers, put.tag("holdfast.longest_stage.member"))
	host := e.must(t, "docker", "inspect", "--format",
		"{{range .NetworkSettings.Networks}}{{.Gateway}}{{end}}", containers[0])
	require.Equal(t, strings.TrimSpace(host), put.tag("client.address"), "the client's address, not the balancer's")
}
