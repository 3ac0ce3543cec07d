package testutil

import (
	"fmt"
	"os"
	"testing"
	"time"

	"go.uber.org/goleak"
)

// This file detects goroutines that outlive a package's tests. It waits longer than goleak
// does, because on a loaded machine a connection closed by the last test can take seconds to shut
// down.

// timeout is how long to wait for goroutines to exit.
const timeout = 10 * time.Second

// MainWithoutLeaks runs the tests and exits, with a failure if they leaked a goroutine. Call it from TestMain.
func MainWithoutLeaks(m *testing.M) {
	code := m.Run()
	if code == 0 {
		if err := FindLeaks(); err != nil {
			fmt.Fprintln(os.Stderr, "the tests passed but leaked goroutines:", err)
			code = 1
		}
	}
	os.Exit(code)
}

// FindLeaks waits up to 10 seconds for all other goroutines to exit, except those that options ignore.
// It returns an error that lists the remaining ones.
func FindLeaks(options ...goleak.Option) error { return find(timeout, options...) }

func find(within time.Duration, options ...goleak.Option) error {
	for began := time.Now(); ; {
		err := goleak.Find(options...) // retries for half a second
		if err == nil || time.Since(began) >= within {
			return err
		}
	}
}
