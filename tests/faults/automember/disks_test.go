package automember

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// withAndWithoutFlag runs a test on members with and without --auto-membership.
func withAndWithoutFlag(t *testing.T, test func(t *testing.T, automatic bool, newCluster func(names ...string) members)) {
	t.Parallel()
	for name, automatic := range map[string]bool{"automatic": true, "manual": false} {
		sim.Run(t, name, func(t *testing.T) {
			test(t, automatic, func(names ...string) members {
				all := newMembers(t, names...)
				for _, m := range all {
					m.flags = []string{fmt.Sprint(auto, "=", automatic)}
				}
				return all
			})
		})
	}
}

func (all members) stopAll() members {
	var stopping sync.WaitGroup
	for _, m := range all {
		stopping.Go(func() { m.stop(syscall.SIGTERM) })
	}
	stopping.Wait()
	return all
}

// diskImages copies the data directories of stopped members.
func (all members) diskImages() (images []string) {
	for _, m := range all {
		image := filepath.Join(m.t.TempDir(), "data")
		output, err := exec.Command("cp", "-Rp", m.dir, image).CombinedOutput()
		require.NoError(m.t, err, "%s", output)
		images = append(images, image)
	}
	return images
}

// useDisks makes stopped members start from other data directories.
func (all members) useDisks(images []string) members {
	for i, m := range all {
		m.dir = images[i]
	}
	return all
}

// followerLast orders running members so that the last one does not lead.
func (all members) followerLast() members {
	last := all[len(all)-1]
	if _, metrics := framework.Get(last.t, last.metrics+"/metrics"); strings.Contains(metrics, "\netcd_server_is_leader 1") {
		return append(members{last}, all[:len(all)-1]...)
	}
	return all
}

// keys waits for a linearizable read, and returns all keys.
func (m *member) keys() (keys []string) {
	kv := pb.NewKVClient(m.conn())
	require.EventuallyWithT(m.t, func(c *assert.CollectT) {
		got, err := kv.Range(bounded(m.t), &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})
		require.NoError(c, err)
		keys = nil
		for _, kv := range got.GetKvs() {
			keys = append(keys, string(kv.GetKey()))
		}
	}, timeout, poll)
	return keys
}

// exits waits for the exit code, and checks the last line of the output.
func (m *member) exits(code int, texts ...string) {
	m.t.Helper()
	require.Equal(m.t, code, m.exitCode())
	lines := strings.Split(strings.TrimSpace(m.output()), "\n")
	for _, text := range texts {
		require.Contains(m.t, lines[len(lines)-1], text)
	}
}

// answers waits until a route of the metrics URL has the status code and contains the texts.
func (m *member) answers(path string, code int, texts ...string) {
	m.t.Helper()
	require.EventuallyWithT(m.t, func(c *assert.CollectT) {
		got, body := framework.Get(m.t, m.metrics+path)
		require.Equal(c, code, got, body)
		for _, text := range texts {
			require.Contains(c, body, text)
		}
	}, timeout, poll, m.name)
}
