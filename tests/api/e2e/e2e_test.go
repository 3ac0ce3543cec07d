// Package e2e holds one suite of what clients may ask, through clientv3, etcdctl and bare gRPC, and runs it on every
// runtime. With -runtime=etcd, and before a release, it also runs on real etcd: what fails there is wrong in the suite,
// so run that after changing a case. What may differ between etcd and Holdfast stands in differences_test.go and
// nowhere else.
//
// The other tests are scenarios with clusters of their own. They run in simulated time, unless they need etcd, etcdctl
// or a request that takes CPU time.
package e2e

import (
	"flag"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/need"
	"github.com/holdfastdb/holdfast/tests/internal/testctx"
)

var runtimeFlag = flag.String("runtime", "", "run the suite on this runtime alone: etcd, standalone, standalone-cluster or split")

func TestMain(m *testing.M) {
	os.Exit(framework.Main(m, append(framework.SplitPrograms(), "holdfast", "etcd", "etcdctl", "etcdutl")...))
}

// skipUnlessSelected skips the test if -runtime names another runtime. Without that flag, etcd runs only before a
// release, because such a run tests the suite and none of Holdfast's code.
func skipUnlessSelected(t *testing.T, runtime framework.Runtime) {
	t.Helper()
	switch {
	case *runtimeFlag == "" && runtime.Oracle:
		need.ReleaseRun(t)
	case *runtimeFlag != "" && *runtimeFlag != runtime.Name:
		t.Skip("-runtime selects", *runtimeFlag)
	}
}

// system is what a case asks.
type system struct {
	*framework.Cluster
	client *clientv3.Client
	// oracle is set if the system is etcd.
	oracle bool
	// front is the URL of a grpc-proxy in front of the cluster, or empty.
	front string
}

// Endpoints returns the URLs that clients use.
func (s *system) Endpoints() []string {
	if s.front != "" {
		return []string{s.front}
	}
	return s.Cluster.Endpoints()
}

// testCase is one thing that clients may ask.
type testCase struct {
	name string
	run  func(t *testing.T, s *system)
	// parallel cases wait for time to pass and run concurrently after the others. They must not
	// depend on what other cases write.
	parallel bool
}

// notifyInterval is the interval between progress notifications for idle watches that request them.
const notifyInterval = time.Second

// The runtimes take turns: together their large values can stall a slow disk for longer than a request may take.
func TestSuite(t *testing.T) {
	cases := slices.Concat(kvCases(), txnCases(), errorCases(), halfCloseCases(), allWatchCases(),
		leaseCases(), memberCases(), streamCases(), etcdctlCases(), alarmCases())
	for _, runtime := range framework.Runtimes() {
		t.Run(runtime.Name, func(t *testing.T) {
			skipUnlessSelected(t, runtime)
			startSystem(t, runtime).run(t, cases)
		})
	}
}

// allWatchCases returns the cases of watches, whose clients use one endpoint. A new watch and a progress request
// need not cover the writes that another has acknowledged.
func allWatchCases() []testCase {
	cases := slices.Concat(watchCases(), watchResumeCases(), watchStreamCases(), watchEdgeCases())
	for i, one := range cases {
		cases[i].run = func(t *testing.T, s *system) {
			t.Helper()
			pinned := *s
			pinned.client = s.ClientAt(t, s.Endpoints()[0])
			one.run(t, &pinned)
		}
	}
	return cases
}

func startSystem(t *testing.T, runtime framework.Runtime) *system {
	t.Helper()
	c := runtime.Start(t, framework.Options{Args: []string{"--watch-progress-notify-interval", notifyInterval.String()}})
	return &system{Cluster: c, client: c.Client(t), oracle: runtime.Oracle}
}

// run runs each case as a subtest.
func (s *system) run(t *testing.T, cases []testCase) {
	t.Helper()
	for _, one := range cases {
		t.Run(one.name, func(t *testing.T) {
			if one.parallel {
				t.Parallel()
			}
			one.run(t, s)
		})
	}
}

// timeout bounds each case.
const timeout = 10 * time.Second

var bounded = testctx.Factory(timeout)

// key is a key that no other case uses.
func key(t *testing.T, suffix string) string {
	t.Helper()
	return strings.ReplaceAll(t.Name(), "/", ".") + "/" + suffix
}
