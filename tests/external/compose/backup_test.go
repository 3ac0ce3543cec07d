package compose

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// backsUp starts the service backup if it is not running, and restores a new revision from its volume.
func (e *engine) backsUp(t *testing.T, client *clientv3.Client) {
	t.Helper()
	e.must(t, slices.Concat(e.compose, []string{"up", "--detach", "--no-deps", "--no-recreate", "--no-build", "backup"})...)
	container := e.containers(t, "backup")[0]
	restore := func(flags ...string) {
		command := append([]string{"docker", "exec", container, "/service", "backup", "restore", "--from=/data/backup"},
			flags...)
		require.EventuallyWithT(t, func(collect *assert.CollectT) {
			_, err := e.run(t.Context(), command...)
			require.NoError(collect, err)
		}, healthTimeout, pollPause)
	}
	restore("--output=/data/first.db") // waits for the first snapshot

	ctx, cancel := context.WithTimeout(t.Context(), recoverTimeout)
	defer cancel()
	put, err := client.Put(ctx, "backed-up", "v")
	require.NoError(t, err)
	restore("--output=/data/second.db", fmt.Sprint("--revision=", put.Header.Revision))
	e.recovered(t, container)
}
