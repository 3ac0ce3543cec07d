package app

import (
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/report/verdict"
)

// Verdict returns the verdict in a proxy's overview. If the proxy's release sends none, Verdict applies this
// release's rules to the instances that it lists.
func Verdict(overview *statusv1.OverviewResponse) *statusv1.Verdict {
	if overview.GetVerdict() != nil {
		return overview.GetVerdict()
	}
	return verdict.OfRows(overview.GetInstances())
}
