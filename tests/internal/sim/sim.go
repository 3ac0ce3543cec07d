// Package sim runs a test in a simulated world. Within it, the packages framework, relay and launch
// start Holdfast's programs and NATS in the test's own process, and time passes only while all of
// them wait. A scenario is therefore written once, and runs in simulated time if Test wraps it:
//
//	func TestSomething(t *testing.T) {
//		sim.Parallel(t, func(t *testing.T) {
//			c := framework.Split(t, framework.Options{})
//			...
//		})
//	}
//
// Clients must connect through package framework, or else with services/base/host. ../world/DESIGN.md
// says what the world does not simulate.
package sim

import (
	"bytes"
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"runtime/debug"
	"runtime/pprof"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

const (
	// testVariable holds the name of the test that a child process runs.
	testVariable = "HOLDFAST_SIMULATED_TEST"
	// scratchVariable holds the directory of the child's temporary files, which t.TempDir also uses. The parent
	// removes it, even if the child crashes.
	scratchVariable = "GOTMPDIR"
	// profileVariable names a file for a CPU profile of the child.
	profileVariable = "HOLDFAST_SIMULATED_PROFILE"
)

// Active reports whether this process exists to run one simulated test.
func Active() bool { return os.Getenv(testVariable) != "" }

// Test runs f in a world of its own, and reports its result as that of t. f must not call t.Run or t.Parallel.
//
// Each world has its own process, which repeats the test binary's flags and adds the given ones. That process also
// runs the code that leads to this call, so such code should do nothing but choose tests.
func Test(t *testing.T, f func(*testing.T), flags ...string) {
	t.Helper()
	if !Active() {
		runChild(t, flags)
	} else if os.Getenv(testVariable) == t.Name() {
		runWorld(t, f)
	}
}

// Parallel calls t.Parallel and then Test.
func Parallel(t *testing.T, f func(*testing.T)) {
	t.Helper()
	t.Parallel()
	Test(t, f)
}

// Run is t.Run with a parallel subtest that calls Test.
func Run(t *testing.T, name string, f func(*testing.T)) {
	t.Helper()
	RunIf(t, true, name, f)
}

// RunIf is Run if simulated is set. Otherwise the parallel subtest starts real processes. It is for tables
// in which some rows need etcd or a released build.
func RunIf(t *testing.T, simulated bool, name string, f func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) {
		if t.Parallel(); simulated {
			Test(t, f)
		} else {
			f(t)
		}
	})
}

// Step runs one of several steps on a shared cluster. It is a subtest on real processes. A world cannot have
// subtests, so there it logs the name and calls f, and a failure ends the whole test.
func Step(t *testing.T, name string, f func(*testing.T)) {
	t.Helper()
	if world.Current() == nil {
		t.Run(name, f)
		return
	}
	t.Log("step:", name)
	f(t)
}

// passed is the line with which a child reports that its test has run, so that a pattern that matches nothing cannot pass.
const passed = "the simulation has passed\n"

func runChild(t *testing.T, flags []string) {
	t.Helper()
	var pattern, args []string
	for name := range strings.SplitSeq(t.Name(), "/") {
		pattern = append(pattern, "^"+regexp.QuoteMeta(name)+"$")
	}
	flag.Visit(func(f *flag.Flag) {
		if !strings.HasPrefix(f.Name, "test.") {
			args = append(args, fmt.Sprintf("-%s=%s", f.Name, f.Value))
		}
	})
	args = append(append(args, flags...), "-test.v", "-test.run="+strings.Join(pattern, "/"))
	// A test cache must also know the files that the child opens.
	if log := flag.Lookup("test.testlogfile").Value.String(); log != "" {
		args = append(args, "-test.testlogfile="+log+"."+rand.Text())
	}
	binary, err := executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), binary, args...)
	// With one thread, the race detector also avoids https://go.dev/issue/78156.
	// Without the post-quantum key exchange, a TLS handshake takes a third less CPU time. Stacks
	// that a collection shrinks would soon grow again.
	cmd.Env = append(os.Environ(), testVariable+"="+t.Name(), scratchVariable+"="+t.TempDir(), "GOMAXPROCS=1", "GODEBUG=tlsmlkem=0,madvdontneed=0,gcshrinkstackoff=1")
	output, err := cmd.CombinedOutput()
	before, after, ran := bytes.Cut(output, []byte(passed))
	if text := strings.TrimSpace(progressLines.ReplaceAllString(string(before)+string(after), "")); err != nil || !ran {
		t.Errorf("in simulated time (%v):\n%s", err, text)
	} else {
		t.Logf("in simulated time, with %v of CPU time:\n%s", (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Round(time.Millisecond), text)
	}
}

// progressLines match what package testing prints around the child's log.
var progressLines = regexp.MustCompile(`(?m)^\s*(=== \w+ .*|--- (PASS|FAIL): .*|PASS|FAIL)\n`)

func runWorld(t *testing.T, f func(*testing.T)) {
	t.Helper()
	dir, began := os.Getenv(scratchVariable), time.Now()
	useHugePages()
	// A world allocates much and keeps little.
	const gcPercent = 400
	debug.SetGCPercent(gcPercent)
	defer profile(t)()
	waitForLocksDurably()
	progress := watchForStalls()
	defer func() {
		// The goroutines that a program leaves behind would have ended with its process.
		if cause := recover(); cause != nil && !strings.Contains(fmt.Sprint(cause), "main bubble goroutine has exited") {
			panic(cause)
		}
		if !t.Failed() {
			fmt.Print(passed)
		}
	}()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(began.Round(0))) // a bubble begins in the year 2000, long before any file's time
		world.Enter(programAt, dir)
		http.DefaultTransport.(*http.Transport).DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
			return host.Current().Dial(ctx, network, address)
		}
		go progress()
		f(t)
	})
}

func profile(t *testing.T) (stop func()) {
	t.Helper()
	path := os.Getenv(profileVariable)
	if path == "" {
		return func() {}
	}
	file, err := os.Create(path)
	if err == nil {
		err = pprof.StartCPUProfile(file)
	}
	if err != nil {
		t.Fatal(err)
	}
	return pprof.StopCPUProfile
}
