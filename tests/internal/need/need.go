// Package need keeps tests from passing silently on a machine that cannot run them.
package need

import (
	"os"
	"testing"
)

// That skips the test with the given reason unless ok is true. If the variable CI is set, it fails the test instead.
func That(tb testing.TB, ok bool, format string, args ...any) {
	tb.Helper()
	switch {
	case ok:
	case os.Getenv("CI") != "":
		tb.Fatalf("CI must run every test, but "+format, args...)
	default:
		tb.Skipf(format, args...)
	}
}

// FullRun skips the test under -short, with which `make test` runs the quick part of a suite.
func FullRun(tb testing.TB) {
	tb.Helper()
	if testing.Short() {
		tb.Skip("not a quick test: make test-all runs it")
	}
}

// ReleaseRun skips the test unless the variable TESTS_FULL is 1, as in the run before a release. It is for a test
// that checks only the suite itself, or whose scenarios another test plays in every run.
func ReleaseRun(tb testing.TB) {
	tb.Helper()
	if os.Getenv("TESTS_FULL") != "1" {
		tb.Skip("it runs before a release: set TESTS_FULL=1 to run it now")
	}
}
