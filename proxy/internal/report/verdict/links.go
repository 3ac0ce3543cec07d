package verdict

import (
	"strings"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/cluster/quorum"
)

// links returns the connections of the voters that replicate.
func (c cluster) links() quorum.Links {
	links := quorum.Links{}
	for _, m := range c.voters().where(Instance.replicates) {
		links[m.GetMemberId()] = m.Description.GetRoundTripUs()
	}
	return links
}

// missingLinks returns a finding if voters that work cannot connect to each other, or nil. They seem healthy
// while both follow the leader, but cannot elect another.
func (c cluster) missingLinks() *statusv1.Finding {
	name := func(id uint64) string {
		return c.where(func(m Instance) bool { return m.GetMemberId() == id }).names()
	}
	var texts []string
	for _, link := range c.links().Missing() {
		texts = append(texts, name(link.From)+" to "+name(link.To))
	}
	if texts == nil {
		return nil
	}
	return finding(failed, "Check the network between them and their peer certificates; their logs have the cause. "+
		"Restart no other member until then.", "Voters cannot connect: %s", strings.Join(texts, ", "))
}

// refusals returns a finding if members refuse the proxy that has asked them, or nil.
func (c cluster) refusals() *statusv1.Finding {
	refusing := c.where(func(m Instance) bool { return m.Refuses })
	if len(refusing) == 0 {
		return nil
	}
	return finding(failed, "Give every process the same --cluster-secret-file.",
		"The proxy at this endpoint does not have the cluster secret of %s", refusing.names())
}
