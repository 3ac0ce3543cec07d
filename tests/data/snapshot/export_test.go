package snapshot

import (
	goflag "flag"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
)

var oldEtcd = goflag.String("etcd", "", "paths of further etcd programs to go back to, separated by commas")

// These are the steps of "Go back to etcd" in docs/kubeadm.md. `make test-old-etcd` adds etcd 3.5 and 3.6.
func TestBackToEachEtcd(t *testing.T) {
	t.Parallel()
	source := framework.Standalone(t, framework.Options{Args: []string{"--compress-values", "--bcrypt-cost=4"}})
	write(t, source, true)
	alarmed(t, source)
	want := stateOf(t, source, source.Endpoints()[0]).withLeases(t, source, false)
	exported := filepath.Join(t.TempDir(), "exported.db")
	must(t, "holdfast", "snapshot", "export", save(t, source.Endpoints()[0]), "--output", exported)
	source.Stop(t)
	require.Contains(t, must(t, "etcdutl", "snapshot", "status", exported), ", 3.5.0\n")

	for _, program := range append(strings.FieldsFunc(*oldEtcd, isComma), framework.Program(t, "etcd")) {
		build := func(testing.TB, string) string { return program }
		t.Run(filepath.Base(program), func(t *testing.T) {
			c := framework.Etcd(t, framework.Options{Build: build, Before: from("etcdutl", exported)})
			same(t, want, c, true)
			require.Equal(t, "alice\n", must(t, "etcdctl", "--endpoints", c.Endpoints()[0], "user", "list"))
			writable(t, c, want)
		})
		t.Run(filepath.Base(program)+" as under kubeadm", func(t *testing.T) {
			ports, err := runner.FreePorts(t.Context(), "127.0.0.1")
			require.NoError(t, err)
			url := func(port int) string { return fmt.Sprint("http://127.0.0.1:", port) }
			names := []string{"n1", "n2", "n3"}
			var initial []string
			for _, name := range names {
				initial = append(initial, name+"="+url(ports[name].Peer))
			}
			flags := map[string][]string{}
			for _, name := range names {
				flags[name] = append(harness.URLFlags(url(ports[name].Admin), url(ports[name].Peer)), "--name", name,
					"--data-dir", filepath.Join(t.TempDir(), name), "--initial-cluster", strings.Join(initial, ","),
					"--initial-cluster-token", "restored", "--initial-advertise-peer-urls", url(ports[name].Peer))
				from("etcdutl", exported, "--bump-revision", "1000000000", "--mark-compacted")(t, name, flags[name])
			}
			for range 2 { // the second start reads what etcd has made of the data
				var running []*launch.Process
				for _, name := range names {
					running = append(running, launch.Start(t, exec.Command(program, flags[name]...), timeout))
				}
				for i, name := range names {
					running[i].Await(t, "ready to serve client requests")
					client := harness.Login(t, "", "", url(ports[name].Admin))
					require.Equal(t, want.Ranges[want.Revision], everything(t, client, 0))
					require.NoError(t, client.Close())
				}
				for _, p := range running {
					p.Kill()
				}
			}
		})
	}
}

func isComma(r rune) bool { return r == ',' }
