package sim

import (
	"fmt"
	"go/version"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"
)

// waitForLocksDurably is set by locks.go, in a binary that was built with buildFlags.
var waitForLocksDurably func()

// buildFlags are those of a test binary that can run a world. The Makefile passes them too.
var buildFlags = []string{"-tags=simulation,invariants", "-ldflags=-checklinkname=0"}

// toolchain builds the simulations if the installed Go is of a later series, whose runtime locks.go may not fit.
// The go command downloads it.
const toolchain = "go1.27.5"

// executable returns this test binary. After a plain `go test`, or with a later Go, it returns one that it builds
// from the same package with buildFlags.
var executable = sync.OnceValues(func() (string, error) {
	self, err := os.Executable()
	if err != nil || waitForLocksDurably != nil {
		return self, err
	}
	path := filepath.Join(filepath.Dir(self), "simulation.test") // go test removes that directory
	args := append([]string{"test", "-c", "-vet=off", "-o", path}, buildFlags...)
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, setting := range info.Settings {
			if setting.Key == "-race" || setting.Key == "-trimpath" {
				args = append(args, setting.Key+"="+setting.Value)
			}
		}
	}
	build := exec.Command("go", args...)
	if !strings.HasPrefix(runtime.Version(), version.Lang(toolchain)) {
		build.Env = append(os.Environ(), "GOTOOLCHAIN="+toolchain, "GOROOT=")
	}
	if output, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build the tests for simulated time: %w\n%s", err, output)
	}
	return path, nil
})
