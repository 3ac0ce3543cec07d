package kubernetes

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// requestTimeout exceeds the 7 s after which the store gives up on a request.
const requestTimeout = 15 * time.Second

// apiServer is a running kube-apiserver.
type apiServer struct {
	url    string
	client *http.Client
}

// startAPIServer starts an API server that reaches c at the given endpoints. It uses c's certificates
// for its own port too.
func startAPIServer(t *testing.T, c *framework.Cluster, endpoints []string) *apiServer {
	t.Helper()
	port, files, config := freePort(t), c.Credentials, c.TLSConfig(t, "workload")
	args := []string{
		"--etcd-servers", strings.Join(endpoints, ","),
		"--bind-address", "127.0.0.1", "--advertise-address", "127.0.0.1", "--secure-port", strconv.Itoa(port),
		"--tls-cert-file", files.ServerCertFile, "--tls-private-key-file", files.ServerKeyFile, "--client-ca-file", files.ClientCAFile,
		"--service-account-key-file", files.ServerCertFile, "--service-account-signing-key-file", files.ServerKeyFile,
		"--service-account-issuer", "https://localhost", "--service-cluster-ip-range", "10.0.0.0/24",
		"--endpoint-reconciler-type", "none", // the others refuse a loopback address
		"--lease-reuse-duration-seconds", "1", // so that leases are granted during each fault
	}
	args = append(args, renamed(c.TLSFlags(t, "kube-apiserver"), "--etcd-cafile", "--etcd-certfile", "--etcd-keyfile")...)
	a := &apiServer{
		url:    "https://" + localAddress(port),
		client: &http.Client{Timeout: requestTimeout, Transport: &http.Transport{TLSClientConfig: config.Clone(), ForceAttemptHTTP2: true}},
	}
	framework.StartProcess(t, runner.Process{
		Name: "kube-apiserver", Path: built(t, "kube-apiserver"), Args: args, Ready: a.url + "/readyz", ReadyTLS: config,
	})
	return a
}

// renamed returns the result of Cluster.TLSFlags with other names for its three flags.
func renamed(flags []string, cacert, cert, key string) []string {
	return []string{cacert, flags[1], cert, flags[3], key, flags[5]}
}

// call sends a request with a JSON body, and decodes a successful response into result. Either may be
// nil. The status is 0 if there was no response.
func (a *apiServer) call(ctx context.Context, method, path string, body, result any) (status int, err error) {
	var encoded []byte
	if body != nil {
		if encoded, err = json.Marshal(body); err != nil {
			return 0, err
		}
	}
	status, data, err := a.send(ctx, method, path, encoded)
	if err != nil || result == nil {
		return status, err
	}
	return status, json.Unmarshal(data, result)
}

// send returns the response's status and body, and an error unless the status is one of success.
func (a *apiServer) send(ctx context.Context, method, path string, body []byte) (status int, data []byte, err error) {
	request, err := http.NewRequestWithContext(ctx, method, a.url+path, bytes.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := a.client.Do(request)
	if err != nil {
		return 0, nil, err
	}
	defer response.Body.Close()
	data, err = io.ReadAll(response.Body)
	if err == nil && response.StatusCode >= http.StatusMultipleChoices {
		err = fmt.Errorf("%s %s: %s: %s", method, path, response.Status, bytes.TrimSpace(data))
	}
	return response.StatusCode, data, err
}

// create repeats a POST until the object exists.
func (a *apiServer) create(t *testing.T, path string, o object) {
	t.Helper()
	await(t, "the creation of "+o.Metadata.Name, func() error {
		if status, err := a.call(t.Context(), http.MethodPost, path, o, nil); status != http.StatusConflict {
			return err
		}
		return nil // an earlier attempt succeeded
	})
}

// list returns the result of a consistent list.
func (a *apiServer) list(t *testing.T, resource string) versions {
	t.Helper()
	var list struct{ Items []object }
	_, err := a.call(t.Context(), http.MethodGet, collection(resource), nil, &list)
	require.NoError(t, err)
	listed := versions{}
	for _, o := range list.Items {
		listed[o.Metadata.Name] = o.Metadata.ResourceVersion
	}
	return listed
}

// cacheMetric returns the values of one metric of the watch caches, by their labels. It fails the
// test if there are none.
func (a *apiServer) cacheMetric(t *testing.T, name string) map[string]int64 {
	t.Helper()
	_, text, err := a.send(t.Context(), http.MethodGet, "/metrics", nil)
	require.NoError(t, err)
	values := map[string]int64{}
	for _, match := range regexp.MustCompile(`\napiserver_watch_cache_`+name+`\{(.*)\} (\S+)`).FindAllSubmatch(text, -1) {
		value, err := strconv.ParseFloat(string(match[2]), 64)
		require.NoError(t, err)
		values[string(match[1])] = int64(value)
	}
	require.NotEmpty(t, values, "the API server has no metric apiserver_watch_cache_%s", name)
	return values
}

// awaitCaches waits until every watch cache has reached the revision. Most of them get no changes, so
// they advance only by the store's progress notifications.
func (a *apiServer) awaitCaches(t *testing.T, revision int64) {
	t.Helper()
	await(t, "the watch caches", func() error {
		for cache, reached := range a.cacheMetric(t, "resource_version") {
			if reached < revision {
				return fmt.Errorf("%s is at revision %d, below %d", cache, reached, revision)
			}
		}
		return nil
	})
}
