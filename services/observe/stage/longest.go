package stage

import (
	"time"
)

// kind identifies the stages that wait for the same thing.
type kind struct {
	name, instance string
	member         uint64
}

func (s *Stage) kind() kind { return kind{name: s.Name, instance: s.Instance, member: s.Member} }

// Longest returns the stage that explains the most time of a settled stage, and that time. A stage
// explains the time that its children do not cover, and stages with the same name and member add up.
// The result may be s itself.
func (s *Stage) Longest() (longest *Stage, took time.Duration) {
	sums := map[kind]time.Duration{}
	var visit func(*Stage)
	visit = func(parent *Stage) {
		own, covered := parent.Duration(), parent.Start
		for i := range parent.Children {
			child := &parent.Children[i]
			if child.Unneeded {
				continue
			}
			own -= max(0, child.End.Sub(max(child.Start, covered)))
			covered = max(covered, child.End)
			visit(child)
		}
		sums[parent.kind()] += own
		if sum := sums[parent.kind()]; longest == nil || sum > took {
			longest, took = parent, sum
		}
	}
	visit(s)
	return longest, took
}

// LogAttrs returns the attributes with which a slow log names a call's longest stage.
func LogAttrs(name, member string, took time.Duration) []any {
	return []any{"longest_stage", name, "longest_stage_member", member, "longest_stage_took", took.String()}
}
