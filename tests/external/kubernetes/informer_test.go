package kubernetes

import (
	"encoding/json"
	"fmt"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// informer is a running bin/informer.
type informer struct {
	name, resource, url string
	// reached is the resource version of the latest report.
	reached int64
}

// report is what an informer has seen; tests/external/clientgo/informer describes the fields.
type report struct {
	Lists           int
	ResourceVersion int64 `json:",string"`
	Cache           []metadata
	Changes         []change
}

// startInformers starts two informers for each resource. One gets its initial objects from a watch,
// and the other from a LIST, like those of older releases of client-go.
func startInformers(t *testing.T, c *framework.Cluster, api *apiServer) (informers []*informer) {
	t.Helper()
	for _, resource := range resources {
		for method, watchList := range map[string]bool{"watch-list": true, "list": false} {
			address := localAddress(freePort(t))
			i := &informer{name: resource + "-" + method, resource: resource, url: "http://" + address}
			framework.StartProcess(t, runner.Process{
				Name: i.name, Path: built(t, "informer"), Ready: i.url,
				Env:  []string{fmt.Sprint("KUBE_FEATURE_WatchListClient=", watchList)},
				Args: append(c.TLSFlags(t, i.name), "--server", api.url, "--namespace", namespace, "--resource", resource, "--listen", address),
			})
			informers = append(informers, i)
		}
	}
	return informers
}

// report returns the current report. It fails the test if the resource version has gone back.
func (i *informer) report(t *testing.T) (r report) {
	t.Helper()
	status, body := framework.Get(t, i.url)
	require.Equal(t, http.StatusOK, status, body)
	require.NoError(t, json.Unmarshal([]byte(body), &r))
	require.GreaterOrEqual(t, r.ResourceVersion, i.reached, "the resource version of %s went back", i.name)
	i.reached = r.ResourceVersion
	return r
}

// cached returns the contents of the informer's cache.
func (r report) cached() versions {
	cached := versions{}
	for _, o := range r.Cache {
		cached[o.Name] = o.ResourceVersion
	}
	return cached
}

// handled returns the objects that exist according to the calls of the event handler.
func (r report) handled() versions {
	handled := versions{}
	for _, c := range r.Changes {
		handled[c.Object.Name] = c.Object.ResourceVersion
		if c.Type == deleted {
			delete(handled, c.Object.Name)
		}
	}
	return handled
}

// changesAfter returns the number of changes above a revision.
func (r report) changesAfter(revision int64) (count int) {
	for _, c := range r.Changes {
		if c.Object.ResourceVersion > revision {
			count++
		}
	}
	return count
}
