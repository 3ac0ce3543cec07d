package console

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

// member describes the member whose hexadecimal ID is the parameter id. Figures that it does not report are null
// or missing.
func (c console) member(ctx context.Context, r *http.Request) (any, error) {
	if err := c.permitRoot(ctx); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timing().Of(overviewTimeout))
	defer cancel()
	cluster, err := statusv1.NewClusterClient(c.Conn).Overview(ctx, &statusv1.OverviewRequest{Details: true})
	if err != nil {
		return nil, err
	}
	id := r.URL.Query().Get("id")
	named := func(i *statusv1.Instance) bool {
		return i.GetMemberId() != 0 && fmt.Sprintf("%x", i.GetMemberId()) == id
	}
	instances, processes := cluster.GetInstances(), cluster.GetVerdict().GetProcesses()
	at, process := slices.IndexFunc(instances, named), slices.IndexFunc(processes, named)
	if at < 0 || process < 0 {
		return nil, status.Errorf(codes.InvalidArgument, "no member has the ID %q", id)
	}
	response, details := instance(processes[process]), instances[at].GetDetails() // a process includes its services' problems
	response["warnings"], response["verifiedAgeMs"] = processes[process].GetWarnings(), instances[at].VerifiedAgeMs
	others := slices.DeleteFunc(slices.Clone(processes), func(i *statusv1.Instance) bool { return i.GetMemberId() == 0 || named(i) })
	response["peers"] = list(others, func(i *statusv1.Instance) object {
		peer := instance(i)
		peer["roundTripUs"] = details.GetRoundTripUs()[i.GetMemberId()]
		return peer
	})
	if details == nil {
		return response, nil
	}
	response["commit"], response["uptimeMs"] = details.GetCommit(), details.UptimeMs
	response["term"], response["applied"] = details.GetRaftTerm(), details.GetRaftAppliedIndex()
	response["space"] = object{"size": details.GetDbSize(), "used": details.GetDbSizeInUse(), "quota": details.GetDbSizeQuota()}
	if disk := details.GetDisk(); disk != nil {
		response["free"], response["reserve"], response["syncUs"] = disk.FreeBytes, disk.GetReserveBytes(), disk.GetSyncUs()
	}
	response["writesRefused"] = writesRefused(cluster)
	return response, nil
}
