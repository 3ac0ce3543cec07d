package cluster

import (
	"maps"
	"slices"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/api"
	"github.com/holdfastdb/holdfast/services/base/failure"
)

// checkRestrictions passes what a new State says about clients to the guard of the process. It returns false if the
// service must not use the State. The caller holds mu.
//
// A process with an open port exits when it learns that clients need certificates. So a proxy announces that only
// after it has found no such port in its first reports. Otherwise the proxy exits, and the cluster keeps running.
func (c *Client) checkRestrictions(state *State) bool {
	guard, reports := c.config.Network.Guard(), slices.Collect(maps.Values(state.Reports))
	if len(reports) > 0 && !c.restricts.Load() {
		if err := guard.OwnRestriction().CheckCluster(reports...); err != nil {
			select {
			case c.refused <- failure.Wrap(failure.Config, "this proxy cannot require client certificates", err):
			default:
			}
			return false
		}
		c.restricts.Store(true)
		c.announcer.update(c.describePorts)
	}
	for _, report := range reports {
		guard.SawAuth(api.AuthVersion(report.GetAuthVersion()))
	}
	guard.SawServices(slices.Collect(state.services))
	return true
}

// describePorts adds the open ports of the process to an announcement, and the restriction of a proxy.
func (c *Client) describePorts(a *consensusv1.Announcement) {
	guard := c.config.Network.Guard()
	a.OpenPorts = guard.OpenPorts()
	if c.restricts.Load() && a.GetKind() == consensusv1.ServiceKind_SERVICE_KIND_PROXY {
		guard.OwnRestriction().Announce(a)
	}
}
