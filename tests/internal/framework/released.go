package framework

import (
	_ "embed"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
)

// releaseHash is the commit of the latest release. The Makefile reads the same file.
//
//go:embed release.txt
var releaseHash string

// ReleasedCommit returns the abbreviated hash of the latest release, which is the only one that the tests run.
func ReleasedCommit() string { return releaseHash[:8] }

// building admits one build of the release at a time.
var building sync.Mutex

// Released returns the path of one of our programs in the latest release. It builds the release from
// git history if necessary.
func Released(tb testing.TB, name string) string {
	tb.Helper()
	root, err := Root()
	if err != nil {
		tb.Fatal(err)
	}
	building.Lock()
	defer building.Unlock()
	target := "bin/released-" + ReleasedCommit()
	path := filepath.Join(root, target, name)
	if _, err := os.Stat(path); err != nil {
		if output, err := exec.CommandContext(tb.Context(), "make", "-C", root, target).CombinedOutput(); err != nil {
			tb.Fatalf("make %s: %v\n%s", target, err, output)
		}
	}
	return path
}

// useBuild takes all of our programs in the layout from one build.
func useBuild(tb testing.TB, layout runner.Layout, program func(testing.TB, string) string) {
	tb.Helper()
	for _, tier := range layout.Tiers {
		for i, p := range tier {
			if name := filepath.Base(p.Path); !programs()[name].tool {
				tier[i].Path = program(tb, name)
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
