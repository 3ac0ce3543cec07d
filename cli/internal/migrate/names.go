package migrate

import (
	"context"
	"fmt"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/services/base/timing"
)

// changingSteps lists the steps with which a command begins to change a cluster, or asks whether it may.
var changingSteps = []step{
	confirmCutover, confirmForce, claimToFollow, claimToCutOver, claimToReopen, forceTarget,
	fenceTarget, raiseFence, liftEarlier, liftAll, returnLeases, relayLeases, startGuard,
}

// nameClusters names the clusters before the first step that changes one.
func (x *executor) nameClusters(ctx context.Context, s state) {
	if x.named || !slices.Contains(changingSteps, s.last) {
		return
	}
	x.named = true
	if s.target != nil { // the responses of an import lack the cluster's ID, which is only for the message
		const timeout = timing.T
		asking, cancel := context.WithTimeout(ctx, x.target.wait(timeout))
		_, _ = pb.NewClusterClient(x.target).MemberList(asking, &pb.MemberListRequest{})
		cancel()
	}
	if x.lasting() {
		x.log.Info("starting", "applies_to", x.clusterNames())
	} else {
		fmt.Fprintf(x.stderr, "This applies to %s.\n", x.clusterNames())
	}
}

// clusterNames names the clusters that the command changes.
func (x *executor) clusterNames() string {
	var names []string
	// A forced promotion leaves a silent primary alone, and a forced abort the target.
	if x.source != nil && (x.source.Client.Identified() || !x.standby) {
		names = append(names, x.source.Client.Name()+" (--from)")
	}
	if x.target != nil && (x.standby || !x.force) {
		names = append(names, x.target.logins[x.target.current.Load()].Name()+" (--to)")
	}
	return strings.Join(names, " and ")
}
