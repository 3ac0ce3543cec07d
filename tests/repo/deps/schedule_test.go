package deps

import (
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v4"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

var testTarget = regexp.MustCompile(`\btest(?:-[a-z0-9]+)*\b`)

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root(t), name))
	require.NoError(t, err)
	return string(text)
}

func output(t *testing.T, program string, args ...string) string {
	t.Helper()
	command := exec.CommandContext(t.Context(), program, args...)
	command.Dir, command.Stderr = root(t), t.Output()
	text, err := command.Output()
	require.NoError(t, err)
	return string(text)
}

// job is a job of a GitHub workflow.
type job struct {
	Strategy struct{ Matrix struct{ Target []string } }
	Env      map[string]string
	Steps    []struct{ Run string }
}

func jobs(t *testing.T, workflow string) map[string]job {
	t.Helper()
	var parsed struct{ Jobs map[string]job }
	require.NoError(t, yaml.Unmarshal([]byte(readFile(t, ".github/workflows/"+workflow)), &parsed))
	return parsed.Jobs
}

// targets returns the test targets that the job passes to make.
func (j job) targets() (names []string) {
	for _, step := range j.Steps {
		_, arguments, _ := strings.Cut(step.Run, "make ")
		arguments = strings.ReplaceAll(arguments, "${{ matrix.target }}", strings.Join(j.Strategy.Matrix.Target, " "))
		names = append(names, testTarget.FindAllString(arguments, -1)...)
	}
	return names
}

// Every test target in `make help` runs for each change or on the schedule, by itself or as a part of another.
func TestEveryTestTargetRuns(t *testing.T) {
	require.Contains(t, readFile(t, ".github/workflows/long.yml"), "\n  schedule:\n")
	commands := regexp.MustCompile(`(?m)^\s*#.*`).ReplaceAllString(readFile(t, "tools/scripts/ci.sh"), "")
	running := testTarget.FindAllString(commands, -1)
	for _, workflow := range []string{"ci.yml", "long.yml"} {
		for _, j := range jobs(t, workflow) {
			running = append(running, j.targets()...)
		}
	}
	makefile := framework.Makefile(t)
	for _, rule := range regexp.MustCompile(`(?m)^(\S+):\n\t@\$\(MAKE\)(.*)`).FindAllStringSubmatch(makefile, -1) {
		if slices.Contains(running, rule[1]) {
			running = append(running, testTarget.FindAllString(rule[2], -1)...)
		}
	}
	documented := regexp.MustCompile(`(?m)^## (test\S*):`).FindAllStringSubmatch(makefile, -1)
	require.NotEmpty(t, documented)
	for _, target := range documented {
		require.Contains(t, running, target[1], "add the target to .github/workflows/long.yml")
	}
}

// Every package whose tests take a seed gets new seeds on the schedule.
func TestEverySeededTestGetsNewSeeds(t *testing.T) {
	planned := output(t, "make", "--dry-run", "-o", "test-programs", "test-properties", "test-random")
	require.NotContains(t, planned, "-run '^()$'", "a suite's seeded file must contain the tests that use the seed")
	require.Regexp(t, `\./tests/data/migrate -run '\S*\bTestRecoveryRules\b`, planned)
	require.Regexp(t, `\./tests/data/undo -run '\S*\bTestRandomUndosMatchAModel\b`, planned)
	covered := strings.Fields(planned)
	for _, j := range jobs(t, "long.yml") {
		if j.Env["HOLDFAST_SEED"] == "${{ github.run_id }}" {
			for _, target := range j.targets() {
				covered = append(covered, "./"+path.Join("tests/external", strings.TrimPrefix(target, "test-")))
			}
		}
	}

	seeded := strings.Fields(output(t, "git", "grep", "-lE", `testutil\.(Seed|Simulate)\b`, "--", "*_test.go"))
	require.NotEmpty(t, seeded)
	for _, file := range seeded {
		require.True(t, slices.Contains(covered, "./"+path.Dir(file)), "%s only ever runs with one seed", file)
	}
}
