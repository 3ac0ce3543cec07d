package migrate

import (
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
)

func TestStatusWithoutAMigration(t *testing.T) {
	status := func(targetRevision int64) plan {
		s := &state{options: &options{}}
		s.source, s.target = &pb.ResponseHeader{Revision: 4}, &migrationv1.ImportResponse{Revision: targetRevision}
		p := reportStatus(s)
		require.Contains(t, p.output, "not started")
		require.NotContains(t, p.output, "Lag")
		return p
	}
	require.NoError(t, status(1).result, "an empty target waits for the migration")
	require.ErrorContains(t, status(3).result, "no record of a migration: check --from and --to")
}
