package console

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/services/base/timing"
)

const (
	leasesPerPage = 50
	// leaseTimeout limits the lookup of one lease, so that pages still load while no lease-service answers.
	leaseTimeout = 2 * timing.T
)

type lease struct {
	ID        string `json:"id"`
	Granted   int64  `json:"granted"`
	Remaining int64  `json:"remaining"`
	// Keys has the first few of Count keys.
	Keys  []shown `json:"keys"`
	Count int     `json:"count"`
	Error string  `json:"error,omitempty"`
}

func (c console) lease(ctx context.Context, id int64, withKeys bool) lease {
	ctx, cancel := context.WithTimeout(ctx, c.Timing().Of(leaseTimeout))
	defer cancel()
	response, err := pb.NewLeaseClient(c.Conn).LeaseTimeToLive(ctx, &pb.LeaseTimeToLiveRequest{ID: id, Keys: withKeys})
	l := lease{
		ID: fmt.Sprintf("%x", uint64(id)), Granted: response.GetGrantedTTL(), Remaining: response.GetTTL(), Keys: []shown{}, Count: len(response.GetKeys()),
		Error: status.Convert(err).Message(),
	}
	for _, key := range response.GetKeys()[:min(l.Count, 3)] {
		l.Keys = append(l.Keys, showKey(key))
	}
	return l
}

// leases lists one page of leases in the order of their IDs, starting after the parameter after.
func (c console) leases(ctx context.Context, r *http.Request) (any, error) {
	if _, err := c.Viewer(ctx); err != nil { // etcd lists leases without keys to anonymous callers too
		return nil, err
	}
	all, err := pb.NewLeaseClient(c.Conn).LeaseLeases(ctx, &pb.LeaseLeasesRequest{})
	if err != nil {
		return nil, err
	}
	after, _ := strconv.ParseUint(r.URL.Query().Get("after"), 16, 64) // a missing or invalid value means the first page
	rest := slices.DeleteFunc(all.GetLeases(), func(l *pb.LeaseStatus) bool { return uint64(l.GetID()) <= after })
	slices.SortFunc(rest, func(a, b *pb.LeaseStatus) int { return cmp.Compare(uint64(a.GetID()), uint64(b.GetID())) })
	page := make([]lease, min(len(rest), leasesPerPage))
	var asking errgroup.Group
	asking.SetLimit(10)
	for i := range page {
		asking.Go(func() error {
			page[i] = c.lease(ctx, rest[i].GetID(), true)
			return nil
		})
	}
	err = asking.Wait()
	return map[string]any{"leases": page, "count": len(rest)}, err
}
