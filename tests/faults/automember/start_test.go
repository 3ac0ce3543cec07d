package automember

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// alarming returns the log lines that would worry an operator, except those about the test's own variables.
func alarming(output string) []string {
	lines := regexp.MustCompile(`.*("level":"(warn|error)"|existing cluster).*`).FindAllString(output, -1)
	return slices.DeleteFunc(lines, func(line string) bool { return strings.Contains(line, "environment variable HOLDFAST_") })
}

func TestAHealthyFirstStartLogsNoWarning(t *testing.T) {
	withAndWithoutFlag(t, func(t *testing.T, _ bool, newCluster func(...string) members) {
		all := newCluster("a", "b", "c")
		for _, m := range all {
			m.start(all)
			time.Sleep(5 * time.Second) // simulated
		}
		all.ready()
		for _, m := range all {
			require.Empty(t, alarming(m.output()))
		}
	})
	sim.Run(t, "split", func(t *testing.T) {
		require.Empty(t, alarming(framework.Split(t, framework.Options{}).Output(t)))
	})
}

func TestAMemberThatNeverStartsCausesAWarning(t *testing.T) {
	withAndWithoutFlag(t, func(t *testing.T, automatic bool, newCluster func(...string) members) {
		all := newCluster("a", "b")
		all[0].start(all)
		time.Sleep(45 * time.Second) // simulated
		message := map[bool]string{true: "waiting to join a cluster", false: "member unreachable"}[automatic]
		require.Contains(t, strings.Join(alarming(all[0].output()), "\n"), message)
	})
}
