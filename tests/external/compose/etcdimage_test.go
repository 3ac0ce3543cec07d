package compose

import (
	"cmp"
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// The image serves under etcd's name, and has the tools of Kubernetes' backup and restore.
func TestEtcdImage(t *testing.T) {
	e := newEngine(t)
	name := e.project + "-etcd"
	image := "holdfast/etcd:" + cmp.Or(os.Getenv("HOLDFAST_TAG"), "dev")
	e.must(t, "docker", "run", "--detach", "--network=none", "--name", name, image, "etcd", "--data-dir=/var/lib/etcd")
	t.Cleanup(func() {
		_, err := e.run(context.WithoutCancel(t.Context()), "docker", "rm", "--force", name)
		require.NoError(t, err)
	})
	inside := func(command string) []string { return strings.Fields("docker exec " + name + " " + command) }
	await := func(command, want string) {
		t.Helper()
		require.Eventually(t, func() bool {
			output, err := e.run(t.Context(), inside(command)...)
			return err == nil && strings.Contains(output, want)
		}, e.timeout, 200*time.Millisecond, command)
	}
	await("etcdctl put greeting hello", "OK")
	await("holdfast status", "Reads, writes, watches and leases work")
	e.must(t, inside("etcdctl snapshot save /tmp/saved.db")...)
	e.must(t, inside("etcdutl --data-dir /restored snapshot restore /tmp/saved.db")...)
	e.must(t, inside("holdfast migrate data-dir --from /restored --in-place")...)
	const url = "http://localhost:12379"
	e.must(t, "docker", "exec", "--detach", name, "etcd", "--data-dir=/restored",
		"--listen-peer-urls=http://localhost:12380", "--listen-client-urls="+url, "--advertise-client-urls="+url)
	await("etcdctl --endpoints "+url+" get greeting", "hello")
}
