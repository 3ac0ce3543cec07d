package sim

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"sync"
)

// waitForLocksDurably is set by locks.go, in a binary that was built with buildFlags.
var waitForLocksDurably func()

// buildFlags are those of a test binary that can run a world. The Makefile passes them too.
var buildFlags = []string{"-tags=simulation,invariants", "-ldflags=-checklinkname=0"}

// executable returns this test binary. After a plain `go test`, it returns one that it builds from the
// same package with buildFlags.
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
	if output, err := exec.Command("go", args...).CombinedOutput(); err != nil {
		return "", fmt.Errorf("build the tests for simulated time: %w\n%s", err, output)
	}
	return path, nil
})
