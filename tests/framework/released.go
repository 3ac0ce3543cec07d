package framework

import (
	_ "embed"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/strict"
)

// Release is a released commit.
type Release struct {
	// Commit is the abbreviated hash.
	Commit string
	dir    string // in bin/, and the name of its make target
}

//go:embed releases.txt
var releaseList string

// Releases returns the released commits, oldest first.
func Releases() []Release {
	var releases []Release
	for line := range strings.Lines(releaseList) {
		fields := strings.Fields(line)
		if len(fields) > 0 && !strings.HasPrefix(line, "#") {
			releases = append(releases, Release{Commit: fields[1], dir: fields[3]})
		}
	}
	return releases
}

// building admits one build of a release at a time.
var building sync.Mutex

// Program returns the path of one of our programs as released. It builds the release from git history
// if necessary. For a release between the oldest and the latest, it skips the test unless the variable
// ALL_RELEASES is set, as it is on the schedule. So give each release a subtest.
func (r Release) Program(tb testing.TB, name string) string {
	tb.Helper()
	if all := Releases(); r != all[0] && r != all[len(all)-1] && os.Getenv("ALL_RELEASES") == "" {
		tb.Skipf("release %s runs only with ALL_RELEASES=1", r.Commit)
	}
	strict.AllowReleases()
	root, err := Root()
	if err != nil {
		tb.Fatal(err)
	}
	building.Lock()
	defer building.Unlock()
	path := filepath.Join(root, "bin", r.dir, name)
	if _, err := os.Stat(path); err != nil {
		if output, err := exec.CommandContext(tb.Context(), "make", "-C", root, "bin/"+r.dir).CombinedOutput(); err != nil {
			tb.Fatalf("building the programs of %s: %v\n%s", r.Commit, err, output)
		}
	}
	return path
}

// Released returns the path of one of our programs in the first release.
func Released(tb testing.TB, name string) string {
	tb.Helper()
	return Releases()[0].Program(tb, name)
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
// that of a Release.
func (c *Cluster) UseBuild(tb testing.TB, name string, program func(testing.TB, string) string) {
	tb.Helper()
	c.run.Replace(name, func(p *runner.Process) { p.Path = program(tb, filepath.Base(p.Path)) })
}
