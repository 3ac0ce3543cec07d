package leaseowner

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/lease"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
)

func TestAChangeThatAnotherOneOvertookCausesNoWarning(t *testing.T) {
	logged := func(err error) string {
		var log strings.Builder
		logFailure(slog.New(slog.NewTextHandler(&log, nil)), &journalv1.ViewChange{FromEpoch: 2}, err)
		return log.String()
	}
	require.Empty(t, logged(nil))
	require.Empty(t, logged(lease.ErrEpoch))
	require.Contains(t, logged(lease.ErrInstances), "level=WARN")
	require.Contains(t, logged(rpctypes.ErrGRPCTimeout), "level=WARN")
}
