package chart

import (
	"slices"
	"testing"
)

// step is an operation on a release. It must work on a release that has only been installed.
type step struct {
	name       string
	run        func(*testing.T, *release)
	interrupts bool // the cluster is unavailable for a part of it
}

// shape is one way to install the chart.
type shape struct {
	name      string // also the namespace
	values    string
	members   string // the label "app" of the members
	plaintext bool
	steps     []step
}

var commonSteps = []step{
	{name: "helm-test", run: helmTest},
	{name: "options", run: checkOptions},
	{name: "scale-to-1", run: scaleTo(1)},
	{name: "scale-to-3", run: scaleTo(3)}, // onto retained volumes
	{name: "scale-to-5", run: scaleTo(5)},
	{name: "shrink-to-3", run: scaleTo(3)},
	{name: "delete-volume", run: deleteVolume},
	{name: "upgrade", run: rollingUpgrade},
	{name: "rejected-changes", run: rejectedChanges},
}

const commonValues = "auth.rootSecret=root,console.enabled=true,audit.enabled=true,zones.spread=preferred,members.serviceAccountName=store"

var shapes = []shape{
	{
		name: "standalone", values: "shape=standalone,tls.mode=none,backup.enabled=true", members: "member", plaintext: true,
		steps: slices.Concat(commonSteps, []step{{name: "restore-backup", run: restoreBackup, interrupts: true}}),
	},
	{
		name: "split", values: "nats.image=holdfast/nats:" + imageTag, members: "consensus",
		steps: slices.Concat(commonSteps, []step{
			{name: "upgrade-with-member-down", run: upgradeWithMemberDown},
			{name: "renew-certificates", run: renewCertificates},
			{name: "restore-snapshot", run: restoreSnapshot, interrupts: true},
		}),
	},
}

func TestChart(t *testing.T) {
	c := startCluster(t)
	for _, s := range shapes {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			r := install(t, c, s)
			for _, step := range s.steps {
				if !t.Run(step.name, func(t *testing.T) { r.check(t, step) }) {
					return
				}
			}
		})
	}
}
