package framework

import (
	"cmp"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/holdfastdb/holdfast/tests/internal/balancer"
	"github.com/holdfastdb/holdfast/tests/internal/need"
)

// Balanced starts the split system behind a real load balancer, with the settings of the Compose files. The
// balancer is the only endpoint. It is HAProxy, unless the variable TESTS_BALANCER is nginx.
func Balanced(tb testing.TB, options Options) *Cluster {
	tb.Helper()
	root, err := Root()
	if err != nil {
		tb.Fatal(err)
	}
	kind := cmp.Or(os.Getenv("TESTS_BALANCER"), balancer.HAProxy)
	_, err = os.Stat(filepath.Join(root, "bin", kind))
	need.That(tb, err == nil && runtime.GOOS == "linux", "needs Linux and `make bin/%s`", kind)
	c := newSplit(tb, options)
	dns, err := balancer.Config{Kind: kind, Root: root, Data: c.Data}.Attach(tb.Context(), &c.layout)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = dns.Close() })
	return start(tb, c)
}
