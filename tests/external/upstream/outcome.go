package main

import (
	_ "embed"
	"regexp"
	"slices"
	"strings"
)

// outcome is the result of a top-level test.
type outcome string

const (
	passed   outcome = "passed"
	unsteady outcome = "passed on repeat"
	skipped  outcome = "skipped"
	expected outcome = "failed as expected"
	failed   outcome = "FAILED"
	stale    outcome = "did not fail, although expected.txt lists it"
)

//go:embed expected.txt
var expectedText string

// expectations lists tests and subtests.
type expectations struct {
	mayFail []string
	// mustFail leaves out those of mayFail that are unsteady.
	mustFail []string
}

// expectedFailures returns what the text lists for a server and a suite.
func expectedFailures(text, server, suite string) (e expectations) {
	for line := range strings.Lines(text) {
		entry, isUnsteady := strings.CutSuffix(strings.TrimSpace(line), " unsteady")
		f := strings.Fields(entry)
		if len(f) != 3 || f[0] != server && f[0] != "both" || f[1] != suite {
			continue
		}
		e.mayFail = append(e.mayFail, f[2])
		if !isUnsteady {
			e.mustFail = append(e.mustFail, f[2])
		}
	}
	return e
}

// matching returns the tests that match a regular expression.
func matching(tests []string, pattern string) ([]string, error) {
	selected, err := regexp.Compile(pattern)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(tests, func(test string) bool { return !selected.MatchString(test) }), nil
}

// failure matches a test that failed, or that was running at the timeout.
var failure = regexp.MustCompile(`(?m)^(?: *--- FAIL: |\t\t)(Test\S*) \(\S+\)$`)

// judge returns the outcome of a test from its verbose output. The exit code is of no use: etcd's TestMain
// also fails if the last test does not wait for its server to exit, and here each test is the last.
func judge(test, output string, listed expectations) outcome {
	if strings.Contains(output, "\nPASS\n") {
		switch {
		case slices.ContainsFunc(listed.mustFail, func(name string) bool { return within(name, test) }):
			return stale
		case strings.Contains(output, "--- SKIP: "+test+" "):
			return skipped
		case strings.Contains(output, "--- PASS: "+test+" "):
			return passed
		}
		return failed
	}
	if !strings.Contains(output, "=== RUN   "+test+"\n") {
		return failed
	}
	failures := []string{test}
	for _, match := range failure.FindAllStringSubmatch(output, -1) {
		failures = append(failures, match[1])
	}
	for _, name := range failures {
		isParent := slices.ContainsFunc(failures, func(other string) bool { return strings.HasPrefix(other, name+"/") })
		isListed := slices.ContainsFunc(listed.mayFail, func(entry string) bool { return within(name, entry) })
		if !isParent && !isListed {
			return failed
		}
	}
	return expected
}

// within reports whether name is the test itself or one of its subtests.
func within(name, test string) bool { return strings.HasPrefix(name+"/", test+"/") }
