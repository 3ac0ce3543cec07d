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
	name      string   // also the namespace
	chart     string   // the one that is installed, or none for the plain manifests; upgrades use the current one
	flags     []string // of `helm install`
	members   string   // the label "app" of the members
	plaintext bool
	steps     []step
}

var commonSteps = []step{
	{name: "helm-test", run: helmTest},
	{name: "options", run: checkOptions},
	{name: "scale-to-1", run: scaleTo(1), interrupts: true}, // the only member restarts
	{name: "scale-to-3", run: scaleTo(3)},                   // onto retained volumes
	{name: "scale-to-5", run: scaleTo(5)},
	{name: "shrink-to-3", run: scaleTo(3)},
	{name: "delete-volume", run: deleteVolume},
	{name: "upgrade", run: rollingUpgrade},
	{name: "rejected-changes", run: rejectedChanges},
}

const withOptions = "--values=testdata/options.yaml"

var shapes = []shape{
	{
		name: "standalone", chart: chartDir, members: "member", plaintext: true,
		flags: []string{withOptions, "--set=shape=standalone,tls.mode=none,backup.enabled=true"},
		steps: slices.Concat(commonSteps, []step{{name: "restore-backup", run: restoreBackup, interrupts: true}}),
	},
	{
		name: "split", chart: chartDir, members: "consensus",
		flags: []string{withOptions, "--set=nats.image=holdfast/nats:" + imageTag},
		steps: slices.Concat(commonSteps, []step{
			{name: "spread-streams", run: spreadStreams},
			{name: "renew-certificates", run: renewCertificates},
			{name: "restore-snapshot", run: restoreSnapshot, interrupts: true},
			{name: "strict-liveness", run: strictLiveness, interrupts: true},
			{name: "stall-proxies", run: stallProxies, interrupts: true},
		}),
	},
	{
		name: "released", chart: latestChartDir, members: "member", flags: []string{"--set=shape=standalone"},
		steps: []step{
			{name: "upgrade-with-member-down", run: afterChartUpgrade(upgradeWithMemberDown)},
			{name: "rollback", run: afterChartUpgrade(rollBackShrink), interrupts: true},
			{name: "shrink-without-hooks", run: afterChartUpgrade(shrinkWithoutHooks), interrupts: true},
		},
	},
	{
		name: "latest", chart: latestChartDir, members: "consensus",
		flags: []string{
			"--set=nats.enabled=false,proxy.autoscaling.enabled=false",
			"--set=balancer.enabled=true,balancer.resources.requests.cpu=40m",
			"--set=balancer.image=holdfast/haproxy:" + imageTag,
		},
		steps: []step{{name: "upgrade-and-roll-back", run: upgradeAndRollBack}},
	},
	{
		name: "balanced", chart: latestChartDir, members: "consensus",
		flags: []string{"--set=nats.enabled=false,proxy.autoscaling.enabled=false"},
		steps: []step{
			{name: "freeze-proxy", run: behindBalancer(silenceProxy(freeze))},
			{name: "disconnect-proxy", run: behindBalancer(silenceProxy(disconnect))},
			{name: "dns-outage", run: behindBalancer(withoutFailures(dnsOutage))},
			{name: "restart-proxies", run: behindBalancer(withoutFailures(restartProxies))},
			{name: "scale-proxies", run: behindBalancer(withoutFailures(scaleProxies))},
			{name: "spread-streams", run: behindBalancer(spreadStreams)},
			{name: "restart-balancers", run: behindBalancer(withoutFailures(restartBalancers))},
			{name: "remove-balancer", run: behindBalancer(withoutFailures(removeBalancer))},
		},
	},
	{name: "holdfast", members: "consensus", steps: []step{{name: "restart-members", run: restartMembers}}},
}

// TestChart needs -parallel 2 or less on two CPUs, where the node has room for two releases.
func TestChart(t *testing.T) {
	c := startCluster(t)
	for _, s := range shapes {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			r := install(t, c, s)
			for _, step := range s.steps {
				aborted := false
				t.Run(step.name, func(t *testing.T) {
					aborted = true
					r.check(t, step)
					aborted = false
				})
				if aborted { // the release is in an unknown state
					return
				}
			}
		})
	}
}
