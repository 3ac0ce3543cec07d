package compose

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// addsReplica starts the service replica-1, and waits until it answers reads as a learner.
func (e *engine) addsReplica(t *testing.T, client *clientv3.Client) {
	t.Helper()
	e.must(t, slices.Concat(e.compose, []string{"up", "--detach", "--no-deps", "--no-build", "replica-1"})...)
	require.EventuallyWithT(t, func(collect *assert.CollectT) {
		ctx, cancel := context.WithTimeout(t.Context(), recoverTimeout)
		defer cancel()
		got, err := client.Get(ctx, "k")
		require.NoError(collect, err)
		list, err := client.MemberList(ctx)
		require.NoError(collect, err)
		answered := func(m *pb.Member) bool { return m.ID == got.Header.MemberId && m.Name == "replica-1" && m.IsLearner }
		if !slices.ContainsFunc(list.Members, answered) {
			collect.Errorf("%x answered\n%s", got.Header.MemberId, e.describeReplica(ctx, list.Members))
		}
	}, healthTimeout, pollPause)
}

// describeReplica returns the member list, and the end of the replica's log.
func (e *engine) describeReplica(ctx context.Context, members []*pb.Member) string {
	var text strings.Builder
	for _, m := range members {
		fmt.Fprintf(&text, "member %x %q, learner: %t\n", m.ID, m.Name, m.IsLearner)
	}
	log, err := e.run(ctx, slices.Concat(e.compose, []string{"logs", "--no-color", "--tail", "8", "replica-1"})...)
	fmt.Fprintln(&text, log, err)
	return text.String()
}
