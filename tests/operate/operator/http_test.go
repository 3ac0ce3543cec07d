package operator

import (
	"net/http"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// The gateway answers a GET with 501, so its routes differ from missing ones.
func TestWhereHTTPIsServed(t *testing.T) {
	t.Parallel()
	statuses := func(base string) []int {
		health, _ := framework.Get(t, base+"/health")
		gateway, _ := framework.Get(t, base+"/v3/kv/range")
		return []int{health, gateway}
	}
	flags, client := member(t, "m1")
	own, metrics := localURL(freePorts(t).Admin), localURL(freePorts(t).Admin)
	flags = append(flags, "--listen-client-http-urls", own, "--listen-metrics-urls", metrics)
	start(t, t.TempDir(), nil, "holdfast", flags...).Await(t, "holdfast: ready")
	put(t, client, "k")
	require.Equal(t, []int{http.StatusNotFound, http.StatusNotFound}, statuses(client))
	require.Equal(t, []int{http.StatusOK, http.StatusNotImplemented}, statuses(own))
	require.Equal(t, []int{http.StatusOK, http.StatusNotFound}, statuses(metrics))
	require.Zero(t, start(t, t.TempDir(), nil, "holdfast", slices.Concat([]string{"health"}, flags)...).ExitCode(t))

	flags, client = member(t, "m2")
	start(t, t.TempDir(), nil, "holdfast", append(flags, "--enable-grpc-gateway=false")...).Await(t, "holdfast: ready")
	require.Equal(t, []int{http.StatusOK, http.StatusNotFound}, statuses(client))
}
