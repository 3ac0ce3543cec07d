package calls

import (
	"math/rand/v2"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/routing"
)

// preferred returns the replica, or the member in this zone, that gets the first attempt at a call, or "".
func (c *Client) preferred(call *Call, table *routing.Table, large bool) string {
	endpoints := table.Preferred(large)
	if len(endpoints) == 0 || !call.readsKeys() {
		return ""
	}
	first := rand.N(len(endpoints))
	for i := range endpoints {
		if endpoint := endpoints[(first+i)%len(endpoints)]; !c.lag.lagging(endpoint) {
			return endpoint
		}
	}
	return ""
}

func (c *Call) readsKeys() bool {
	switch c.Method {
	case consensusv1.Method_METHOD_RANGE, consensusv1.Method_METHOD_RANGE_STREAM, consensusv1.Method_METHOD_TXN, consensusv1.Method_METHOD_SNAPSHOT:
		return c.Class != routing.Write && c.Class != routing.Member
	default:
		return false
	}
}

// countTraffic records bytes that were exchanged with a node.
func (c *Client) countTraffic(endpoint string, bytes int) {
	if c.config.Topology.Table().Remote(endpoint) {
		c.config.Topology.CrossZone.Add(float64(bytes))
	}
}
