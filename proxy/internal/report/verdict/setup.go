package verdict

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

func (c cluster) evenVoters() *statusv1.Finding {
	n := len(c.voters())
	if n == 0 || n%2 == 1 {
		return nil
	}
	step := "Add or remove one voter."
	promotable := func(m Instance) bool { return m.quotaShare() < 1 }
	if learners := c.withRole(statusv1.Role_ROLE_LEARNER).running().where(promotable); len(learners) > 0 {
		step = fmt.Sprintf("Promote the learner with `holdfast ctl member promote %x`, or remove one voter.", learners[0].GetMemberId())
	}
	return finding(warning, step, "The number of voters is even: %d tolerate no more failures than %d", n, n-1)
}

func (c cluster) mixedVersions() *statusv1.Finding {
	builds := map[string]cluster{}
	for _, i := range c.running() {
		// A service announces its commit only after its first health check.
		if i.Announcement == nil || i.Announcement.GetHealth() != nil {
			builds[i.build()] = append(builds[i.build()], i)
		}
	}
	if len(builds) < 2 {
		return nil
	}
	var groups []string
	for _, build := range slices.Sorted(maps.Keys(builds)) {
		groups = append(groups, build+" on "+builds[build].names())
	}
	return finding(warning, "Finish the upgrade.", "Versions are mixed: %s", strings.Join(groups, "; "))
}

// build returns the version. All untagged builds share one, so it adds their commit.
func (i Instance) build() string {
	const commitDigits = 7
	commit := cmp.Or(i.Description.GetCommit(), i.Announcement.GetHealth().GetCommit())
	if commit != "" && strings.HasSuffix(i.GetVersion(), "-dev") {
		return i.GetVersion() + " (" + commit[:min(len(commit), commitDigits)] + ")"
	}
	return i.GetVersion()
}
