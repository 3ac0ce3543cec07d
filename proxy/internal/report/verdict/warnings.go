package verdict

import (
	"regexp"
	"slices"
	"strings"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

// urlWarning matches a warning about one of a process's URLs: "PROBLEM (URL); REMEDY".
var urlWarning = regexp.MustCompile(`^(.+) \((https?://\S+)\); (.+)$`)

// sharedWarning is one problem that the URLs of several processes may have.
type sharedWarning struct {
	problem, remedy string
	names, urls     []string
}

// ownWarnings returns what the processes say about their own settings. Each text includes its remedy. Warnings that
// differ only in a URL have one cause, and become one finding.
func ownWarnings(rows []*statusv1.Instance) (findings []*statusv1.Finding) {
	var shared []sharedWarning
	for _, row := range rows {
		for _, text := range row.GetWarnings() {
			match := urlWarning.FindStringSubmatch(text)
			if match == nil {
				findings = append(findings, finding(warning, "", "%s: %s", label(row), text))
				continue
			}
			next := sharedWarning{problem: match[1], remedy: match[3]}
			i := slices.IndexFunc(shared, next.hasSameCause)
			if i < 0 {
				i = len(shared)
				shared = append(shared, next)
			}
			shared[i].names = append(shared[i].names, label(row))
			shared[i].urls = append(shared[i].urls, match[2])
		}
	}
	for _, w := range shared {
		names := strings.Join(slices.Compact(w.names), ", ")
		urls := strings.Join(slices.Compact(w.urls), ", ")
		findings = append(findings, finding(warning, "", "%s: %s (%s); %s", names, w.problem, urls, w.remedy))
	}
	return findings
}

func (w sharedWarning) hasSameCause(other sharedWarning) bool {
	return w.problem == other.problem && w.remedy == other.remedy
}
