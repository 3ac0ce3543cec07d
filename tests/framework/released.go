package framework

import (
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
)

// buildReleased builds the released programs once per test binary, unless they exist.
var buildReleased = sync.OnceValues(func() ([]byte, error) {
	root, err := Root()
	if err != nil {
		return nil, err
	}
	return exec.Command("make", "-C", root, "bin/released").CombinedOutput()
})

// Released returns the path of one of our programs as released, built from git history.
func Released(tb testing.TB, name string) string {
	tb.Helper()
	if output, err := buildReleased(); err != nil {
		tb.Fatalf("building the released programs: %v\n%s", err, output)
	}
	root, _ := Root() // buildReleased has found it
	return filepath.Join(root, "bin", "released", name)
}

// useReleased makes all of our programs in the layout the released ones.
func useReleased(tb testing.TB, layout runner.Layout) {
	tb.Helper()
	for _, tier := range layout.Tiers {
		for i, p := range tier {
			if name := filepath.Base(p.Path); !programs()[name].tool {
				tier[i].Path = Released(tb, name)
			}
		}
	}
}

// UseBuild sets the build that the named process runs from its next start on. program is Program or
// Released.
func (c *Cluster) UseBuild(tb testing.TB, name string, program func(testing.TB, string) string) {
	tb.Helper()
	c.run.Replace(name, func(p *runner.Process) { p.Path = program(tb, filepath.Base(p.Path)) })
}
