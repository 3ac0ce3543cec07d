package overview

import (
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/report/verdict"
)

// addDetails sets the details of the members that answered.
func addDetails(members []verdict.Instance) {
	for _, m := range members {
		if m.Status == nil {
			continue
		}
		m.Details = &statusv1.MemberDetails{
			RaftTerm: m.Status.GetRaftTerm(), RaftAppliedIndex: m.Status.GetRaftAppliedIndex(),
			DbSize: m.Status.GetDbSize(), DbSizeInUse: m.Status.GetDbSizeInUse(), DbSizeQuota: m.Status.GetDbSizeQuota(),
			Commit: m.Description.GetCommit(), RoundTripUs: m.Description.GetRoundTripUs(), Disk: m.Description.GetDisk(),
		}
		if m.Description != nil {
			m.Details.UptimeMs = m.Description.UptimeMs //nolint:protogetter // nil means unknown
		}
	}
}
