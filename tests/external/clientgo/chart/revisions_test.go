package chart

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"
)

// afterChartUpgrade returns a step that first moves a release of the released chart to the current one.
// A changed variable restarts the members, as a new image would.
func afterChartUpgrade(run func(*testing.T, *release)) func(*testing.T, *release) {
	return func(t *testing.T, r *release) {
		if r.chart != chartDir {
			before := r.pods(t, r.members)
			r.helm(t, upgrade("env.ETCD_LOG_LEVEL=info", "--wait")...)
			r.chart = chartDir
			if old := survivors(before, r.pods(t, r.members)); len(old) > 0 {
				t.Errorf("the new chart has not restarted %v", old)
			}
			r.awaitRollout(t)
		}
		run(t, r)
	}
}

// upgradeAndRollBack moves a release of the latest released chart to the current one, and back. A changed variable
// restarts the members, as a new image would. A higher limit for the proxies changes the balancers' configuration, even
// if both charts have the same file, so the balancers must restart too.
func upgradeAndRollBack(t *testing.T, r *release) {
	replaceAll := func(helmArgs ...string) {
		before := slices.Concat(r.pods(t, r.members), r.pods(t, "balancer"))
		r.helm(t, helmArgs...)
		r.awaitRollout(t)
		if old := survivors(before, slices.Concat(r.pods(t, r.members), r.pods(t, "balancer"))); len(old) > 0 {
			t.Errorf("helm %s has not restarted %v", helmArgs[0], old)
		}
		r.load.verify(t, r.cluster)
	}
	replaceAll(upgrade("env.ETCD_LOG_LEVEL=info,proxy.autoscaling.maxReplicas=30", "--wait")...)
	replaceAll("rollback", "db", "--wait")
}

// rollBackShrink needs the hook of the rollback, without which the names of the removed members stay retired.
func rollBackShrink(t *testing.T, r *release) {
	r.helm(t, upgrade("members.replicas=1", "--wait")...)
	r.helm(t, "rollback", "db", "--wait")
}

// shrinkWithoutHooks stops two of three members without removing them, as a tool without hooks would, and
// recovers as the manual says.
func shrinkWithoutHooks(t *testing.T, r *release) {
	r.helm(t, upgrade("members.replicas=1", "--no-hooks")...)
	r.await(t, func(ctx context.Context) error {
		if len(r.pods(t, r.members)) > 1 {
			return errors.New("the other members still run")
		}
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if _, err := r.load.client.Get(ctx, "any"); err == nil {
			return errors.New("one member of three serves a linearizable read")
		}
		return nil
	})
	r.helm(t, upgrade("members.replicas=3", "--no-hooks")...)
	r.awaitReadyMembers(t, r.voters)
	r.helm(t, upgrade("members.replicas=3", "--wait")...) // rolls the members that have another template
}
