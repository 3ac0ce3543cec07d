package app_test

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/services/process/health"
)

func TestChecksReportAFaultOfTheOwnMember(t *testing.T) {
	eachBinding(t, func(t *testing.T, r *rig) {
		r.addNodes(2)
		r.beside()
		r.ready()
		for cause, failing := range map[string]map[string]bool{
			health.LowDiskSpace:       {"/health": true, "/readyz": true},
			"the database is damaged": {"/health": true, "/readyz": true, "/health?exclude=NOSPACE": true, "/readyz/data_corruption": true},
		} {
			r.nodes[1].reportStatus(&pb.StatusResponse{Errors: []string{health.MemberFaultPrefix + cause}})
			for _, path := range []string{"/health", "/health?exclude=NOSPACE", "/readyz", "/readyz/data_corruption", "/livez"} {
				code, body := r.probe(path)
				if !failing[path] {
					require.Equal(t, http.StatusOK, code, "%s: %s", path, body)
					continue
				}
				require.Equal(t, http.StatusServiceUnavailable, code, path)
				require.Contains(t, body, cause, path)
			}
		}
	})
}

func TestSnapshotSkipsDamagedMembers(t *testing.T) {
	eachBinding(t, func(t *testing.T, r *rig) {
		r.addNodes(3)
		r.ready()
		barriers(r)
		followersKnown(t, r)
		damaged := status.Error(codes.DataLoss, "holdfast: the database is damaged")
		r.nodes[1].onStream(sends(t, damaged))
		r.nodes[2].onStream(sends(t, nil, "a"))
		got, err := snapshot(r)
		require.NoError(t, err)
		require.Equal(t, []string{"a"}, got)

		for _, n := range r.nodes {
			n.onStream(sends(t, damaged))
		}
		_, err = snapshot(r)
		require.Equal(t, damaged.Error(), err.Error())
	})
}
