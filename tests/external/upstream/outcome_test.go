package main

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestJudge(t *testing.T) {
	const (
		started  = "=== RUN   TestA\n"
		passes   = started + "--- PASS: TestA (0.10s)\nPASS\n"
		fails    = started + "--- FAIL: TestA (0.10s)\n"
		oneFails = fails + "    --- FAIL: TestA/one (0.10s)\n    --- PASS: TestA/two (0.10s)\n"
		twoFail  = fails + "    --- FAIL: TestA/one (0.10s)\n    --- FAIL: TestA/two (0.10s)\n"
		twoHangs = started + "panic: test timed out after 1m0s\n\trunning tests:\n\t\tTestA (1m0s)\n\t\tTestA/two (59s)\n"
	)
	for name, c := range map[string]struct {
		output string
		listed []string
		want   outcome
	}{
		"pass":                       {passes, []string{"TestAB"}, passed},
		"skip":                       {started + "--- SKIP: TestA (0.00s)\nPASS\n", nil, skipped},
		"no test matched":            {"testing: warning: no tests to run\nPASS\n", nil, failed},
		"crash":                      {started + "panic: oops\n", nil, failed},
		"failure":                    {fails, []string{"TestAB", "Test"}, failed},
		"listed failure":             {twoFail, []string{"TestA"}, expected},
		"listed test does not start": {"unshare: Operation not permitted\n", []string{"TestA"}, failed},
		"listed test passes":         {passes, []string{"TestA/one"}, stale},
		"listed subtest":             {oneFails, []string{"TestA/one"}, expected},
		"another subtest too":        {twoFail, []string{"TestA/one"}, failed},
		"only the parent":            {fails, []string{"TestA/one"}, failed},
		"listed subtest hangs":       {twoHangs, []string{"TestA/two"}, expected},
		"another subtest hangs":      {twoHangs, []string{"TestA/one"}, failed},
	} {
		assert.Equal(t, c.want, judge("TestA", c.output, expectations{c.listed, c.listed}), name)
	}
	either := expectedFailures("holdfast e2e TestA/one unsteady\n", "holdfast", "e2e")
	assert.Equal(t, passed, judge("TestA", passes, either))
	assert.Equal(t, expected, judge("TestA", oneFails, either))
	assert.Equal(t, failed, judge("TestA", twoFail, either))
}

func TestExpectedFailures(t *testing.T) {
	const text = "# e2e TestComment\nholdfast e2e TestA\nboth e2e TestB/one\netcd e2e TestC\nholdfast common TestD\n"
	assert.Equal(t, []string{"TestA", "TestB/one"}, expectedFailures(text, "holdfast", "e2e").mustFail)
	assert.Equal(t, []string{"TestB/one", "TestC"}, expectedFailures(text, "etcd", "e2e").mustFail)
}
