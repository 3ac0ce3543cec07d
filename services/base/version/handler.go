package version

import (
	"fmt"
	"net/http"
)

// ServeHTTP writes the response of etcd's /version.
func ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	_, _ = fmt.Fprintf(w, `{"etcdserver":%q,"etcdcluster":%q,"storage":%[2]q}`, API, ClusterAPI) // fails only if the client has gone
}
