package httpapi

import (
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/services/process/health"
)

// ownFault returns the storage fault in the Status of the member in this process, or "". A proxy
// without a member of its own routes around a faulty one and stays healthy.
//
// Probes exclude NOSPACE so that a lack of space does not restart the process, and that covers a low
// disk too. In the same way, CORRUPT covers an edited database.
func (a *API) ownFault(member *pb.StatusResponse, exclude []string) string {
	if a.config.Topology.Table().Own == "" {
		return ""
	}
	for _, text := range member.GetErrors() {
		cause, ok := strings.CutPrefix(text, health.MemberFaultPrefix)
		excluded := strings.HasPrefix(cause, health.LowDiskSpace) && slices.Contains(exclude, pb.AlarmType_NOSPACE.String()) ||
			strings.HasPrefix(cause, health.EditedDatabase) && slices.Contains(exclude, pb.AlarmType_CORRUPT.String())
		if ok && !excluded {
			return cause
		}
	}
	return ""
}
