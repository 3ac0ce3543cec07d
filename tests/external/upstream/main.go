// Command upstream runs etcd's and Kubernetes' own tests on Holdfast or etcd, and prints a table. It exits
// with 1 unless the failures are exactly those of expected.txt. `make test-upstream` builds the test
// binaries, and runs this command in the repository's root.
package main

import (
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"golang.org/x/sync/errgroup"
)

var (
	server   = flag.String("server", "holdfast", "holdfast or etcd")
	pattern  = flag.String("run", "", "run only the top-level tests that match this regular expression")
	parallel = flag.Int("parallel", 4, "the number of tests that run at once")
	repeats  = flag.Int("repeats", 2, "how often a test with an unexpected failure runs again, alone")
	etcdDir  = flag.String("etcd-tests", "", "the directory of etcd's tests module, for its certificates")
)

const (
	timeout = 10 * time.Minute
	// Many of the expected failures wait without end, for example for a log line.
	expectedTimeout = time.Minute
)

func main() {
	flag.Parse()
	log.SetFlags(0)
	if *server != "holdfast" && *server != "etcd" || *parallel < 1 || flag.NArg() == 0 {
		log.Fatal("usage: upstream -etcd-tests DIR [-server holdfast|etcd] [-run REGEXP] [-parallel N] SUITE...")
	}
	if err := runAll(flag.Args()); err != nil {
		log.Fatal(err)
	}
}

func runAll(names []string) error {
	bin, err := filepath.Abs("bin")
	if err != nil {
		return err
	}
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintf(table, "\nOn %s\tTests\tPassed\tPassed on repeat\tSkipped\tExpected failures\tUnexpected\tTime\n", *server)
	var problems []error
	for _, name := range names {
		began := time.Now()
		s, err := newSuite(bin, name)
		if err != nil {
			return err
		}
		outcomes, err := s.runAll()
		if err != nil {
			return err
		}
		count := map[outcome]int{}
		for i, o := range outcomes {
			count[o]++
			if o == failed || o == stale {
				problems = append(problems, fmt.Errorf("%s %s: %s; see %s", name, s.tests[i], o, s.logOf(s.tests[i], 0)))
			}
		}
		if count[skipped] == len(outcomes) {
			problems = append(problems, fmt.Errorf("%s: no test ran", name))
		}
		fmt.Fprintf(table, "%s\t%d\t%d\t%d\t%d\t%d\t%d\t%s\n", name, len(outcomes), count[passed], count[unsteady],
			count[skipped], count[expected], count[failed]+count[stale], time.Since(began).Round(time.Second))
	}
	return errors.Join(append(problems, table.Flush())...)
}

// suite is a test binary with the tests to run.
type suite struct {
	name     string
	bin      string // the directory of the programs
	binary   string
	tests    []string
	expected expectations
}

func newSuite(bin, name string) (*suite, error) {
	s := &suite{name: name, bin: bin, binary: filepath.Join(bin, name+".test")}
	listed, err := exec.Command(s.binary, "-test.list", "^Test").Output()
	if err != nil {
		return nil, fmt.Errorf("list the tests of %s: %w", name, err)
	}
	if s.tests, err = matching(strings.Fields(string(listed)), *pattern); err != nil {
		return nil, err
	}
	s.expected = expectedFailures(expectedText, *server, name)
	logs := filepath.Dir(s.logOf("", 0))
	return s, errors.Join(os.RemoveAll(logs), os.MkdirAll(logs, 0o755))
}

func (s *suite) logOf(test string, attempt int) string {
	return filepath.Join("bin", "upstream", *server, s.name, fmt.Sprintf("%s.%d.log", test, attempt+1))
}

// runAll returns the outcome of each test.
func (s *suite) runAll() ([]outcome, error) {
	outcomes := make([]outcome, len(s.tests))
	var group errgroup.Group
	group.SetLimit(*parallel)
	if s.name == "robustness" {
		group.SetLimit(1) // each test has a cluster under load
	}
	for i, test := range s.tests {
		group.Go(func() (err error) {
			outcomes[i], err = s.run(test, 0)
			return err
		})
	}
	// The random traffic of a repeat would be different, so it could hide a real violation.
	if err := group.Wait(); err != nil || s.name == "robustness" {
		return outcomes, err
	}
	for i, test := range s.tests {
		for attempt := 1; attempt <= *repeats && outcomes[i] == failed; attempt++ {
			again, err := s.run(test, attempt)
			if err != nil {
				return nil, err
			}
			if again == passed {
				again = unsteady
			}
			outcomes[i] = again
		}
	}
	return outcomes, nil
}

// run runs one test. etcd's tests use fixed ports and leave processes behind, so each gets a network with
// only a loopback interface, and a PID namespace that ends with it.
func (s *suite) run(test string, attempt int) (outcome, error) {
	dir, err := os.MkdirTemp("", "")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(dir)
	err = errors.Join(os.Mkdir(dir+"/work", 0o700), os.Mkdir(dir+"/bin", 0o700),
		os.Symlink(*etcdDir+"/fixtures", dir+"/fixtures"), os.Symlink(s.bin+"/"+*server, dir+"/bin/etcd"),
		os.Symlink(s.bin+"/etcdctl", dir+"/bin/etcdctl"), os.Symlink(s.bin+"/etcdutl", dir+"/bin/etcdutl"))
	if err != nil {
		return "", err
	}
	limit := timeout
	if slices.Contains(s.expected.mustFail, test) {
		limit = expectedTimeout
	}
	args := []string{"--net", "--pid", "--mount-proc", "--kill-child", "sh", "-c", `ip link set lo up && "$@"`, "sh"}
	if os.Geteuid() != 0 {
		args = append([]string{"--map-root-user"}, args...)
	}
	args = append(args, s.binary, "-test.v", "-test.run", "^"+test+"$", "-test.timeout", limit.String())
	var env string
	switch s.name {
	case "common", "e2e":
		args, env = append(args, "-bin-dir", dir+"/bin"), "E2E_TEST_MINIMAL=true"
	case "robustness":
		args, env = append(args, "-server", *server), "TESTS_BIN="+s.bin
	case "storage":
		env = "ETCD_PROGRAM=" + dir + "/bin/etcd"
	}
	command := exec.Command("unshare", args...)
	command.Dir = dir + "/work"
	command.Env = append(command.Environ(), "TMPDIR="+dir, env)
	began := time.Now()
	output, err := command.CombinedOutput()
	if command.ProcessState == nil {
		return "", err
	}
	result := judge(test, string(output), s.expected)
	log.Printf("%s %s: %s (%s, attempt %d)", s.name, test, result, time.Since(began).Round(time.Second), attempt+1)
	return result, os.WriteFile(s.logOf(test, attempt), output, 0o644)
}
