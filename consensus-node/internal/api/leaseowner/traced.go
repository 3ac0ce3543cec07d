package leaseowner

import (
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/lease"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// tracedKeys returns the keys of the leases whose expiry the lease-service traces.
func tracedKeys(leases *lease.View, request *consensusv1.ExpireLeasesRequest) (all []*consensusv1.LeaseKeys) {
	ids := request.GetIds()
	for _, id := range ids[:min(len(ids), int(request.GetTraced()), stage.KeptBurst)] {
		keys := &consensusv1.LeaseKeys{}
		keys.Count, _ = leases.KeySizes(id)
		key, ok := leases.NextKey(id, "")
		for ok && len(keys.First) < stage.ListedMax {
			shown := key[:min(len(key), stage.KeyBytesMax+1)] // one more byte shows that it was cut
			keys.First = append(keys.First, []byte(shown))
			key, ok = leases.NextKey(id, key+"\x00")
		}
		all = append(all, keys)
	}
	return all
}
