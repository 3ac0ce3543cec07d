package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
)

func watchResumeCases() []testCase {
	return []testCase{
		{name: "watch resumes beside a current one", run: watchResumesBesideCurrent},
		{name: "watch resumes among other writes", run: watchResumesAmongOtherWrites},
	}
}

// grpc-proxy merges the second watch into the first as soon as a header says that it has caught up.
func watchResumesBesideCurrent(t *testing.T, s *system) {
	const writes = 200
	prefix := key(t, "")
	var revisions []int64
	for i := range writes {
		revisions = append(revisions, put(t, s, fmt.Sprint(prefix, i), strings.Repeat("v", 1000)))
	}
	current, _ := created(t, s, prefix, clientv3.WithPrefix())
	resumed, _ := created(t, s, prefix, clientv3.WithPrefix(), clientv3.WithRev(revisions[0]))
	for i, e := range collect(t, resumed, writes) {
		require.Equal(t, revisions[i], e.Kv.ModRevision)
	}
	last := put(t, s, prefix, "last")
	require.Equal(t, last, collect(t, current, 1)[0].Kv.ModRevision)
	require.Equal(t, last, collect(t, resumed, 1)[0].Kv.ModRevision)
}

// A hub reads the past in steps, so even a few small events can take several responses.
func watchResumesAmongOtherWrites(t *testing.T, s *system) {
	const writes = 10
	var revisions []int64
	for range writes {
		revisions = append(revisions, put(t, s, key(t, "k"), "v"))
		put(t, s, key(t, "other"), strings.Repeat("v", 300_000))
	}
	resumed, _ := created(t, s, key(t, "k"), clientv3.WithRev(revisions[0]))
	for i, e := range collect(t, resumed, writes) {
		require.Equal(t, revisions[i], e.Kv.ModRevision)
	}
}
