package robustness

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
)

// copyData copies the data directories of stopped members, and returns the copies by name.
func (s *system) copyData(t *testing.T, names []string) map[string]string {
	t.Helper()
	images := map[string]string{}
	for _, name := range names {
		images[name] = t.TempDir()
		execute(t, "cp", "-a", s.dataDir(name)+"/.", images[name])
	}
	return images
}

// clone is a process with a member's name and settings, and its own ports and data directory.
type clone struct {
	name, dir             string
	peer, client, metrics string
	process               *launch.Process
}

// newClones returns a clone for each copied directory, and their --initial-cluster.
func (x *trial) newClones(t *testing.T, names []string, images map[string]string) (clones []*clone, list string) {
	t.Helper()
	plan, err := runner.FreePorts(t.Context(), "127.0.0.1")
	require.NoError(t, err)
	var free []int
	for _, p := range plan {
		for _, port := range []int{p.Client, p.Peer, p.Admin, p.Metrics} {
			if port != 0 {
				free = append(free, port)
			}
		}
	}
	var entries []string
	for i, name := range names {
		c := &clone{name: name, dir: images[name], peer: x.url(free[3*i]), client: x.url(free[3*i+1]), metrics: "http://" + localAddress(free[3*i+2])}
		clones, entries = append(clones, c), append(entries, name+"="+c.peer)
	}
	return clones, strings.Join(entries, ",")
}

func (c *clone) start(t *testing.T, x *trial, list, token string) {
	t.Helper()
	original := x.process(c.name)
	args := withFlags(original.Args, "--data-dir", c.dir, "--listen-peer-urls", c.peer, "--initial-advertise-peer-urls", c.peer,
		"--listen-client-urls", c.client, "--advertise-client-urls", c.client, "--listen-admin-urls", c.client,
		"--listen-metrics-urls", c.metrics, "--initial-cluster", list, "--initial-cluster-token", token)
	cmd := exec.Command(original.Path, args...)
	cmd.Env = append(os.Environ(), original.Env...) // it has the cluster secret
	c.process = launch.Start(t, cmd, recoverTimeout)
}

func (c *clone) healthy(t *testing.T, x *trial) bool {
	t.Helper()
	url := c.metrics
	if x.standalone() {
		url = c.client
	}
	healthy, _ := askHealth(t.Context(), x.web, url+"/health")
	return healthy
}

// stagingKey is written only through clones.
const stagingKey = "staging"

func (c *clone) put(t *testing.T, x *trial) {
	t.Helper()
	ctx, cancel := x.withTimeout(t.Context(), recent)
	defer cancel()
	conn := x.ConnAs(t, root, c.client)
	defer conn.Close()
	_, _ = pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte(stagingKey)}) // it may fail, but must stay out of the original
}

// startCopies starts copies of data directories beside the originals, as for a staging system, and writes to them. They
// must refuse, and their advice must lead to a cluster of their own.
func startCopies(t *testing.T, x *trial, args []string) {
	names, token := x.some(args[0]), map[string]string{"same-token": x.clusterToken, "new-token": "staging"}[args[2]]
	x.stop(t, pick(x.rng, []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL}), names...)
	clones, list := x.newClones(t, names, x.copyData(t, names))
	x.StartAll(t, names...)
	for _, c := range clones {
		c.start(t, x, list, token)
		defer c.process.Kill()
	}
	advice := regexp.MustCompile(`holdfast snapshot restore (\S+) --skip-hash-check`)
	err := x.await(t, serviceBound, func() (err error) {
		for _, c := range clones {
			if c.healthy(t, x) {
				x.violation(t, fmt.Sprintf("a copy of %s is healthy beside the original", c.name))
			}
			if c.put(t, x); !advice.MatchString(c.process.Output()) {
				err = fmt.Errorf("a copy of %s does not say how to make a cluster of it", c.name)
			}
		}
		return err
	})
	x.checkUntouched(t)
	require.NoError(t, err, "VIOLATION in %s", x.current)

	c := clones[0]
	c.process.Kill()
	c.dir, list = filepath.Join(t.TempDir(), "restored"), c.name+"="+c.peer
	execute(t, framework.Program(t, "holdfast"), "snapshot", "restore",
		advice.FindStringSubmatch(c.process.Output())[1], "--skip-hash-check",
		"--data-dir", c.dir, "--name", c.name, "--initial-advertise-peer-urls", c.peer, "--initial-cluster", list, "--initial-cluster-token", "staging")
	c.start(t, x, list, "staging")
	defer c.process.Kill()
	x.eventually(t, recoverTimeout, func() error {
		if !c.healthy(t, x) {
			return errors.New("VIOLATION the advice for a copy leads to no healthy cluster")
		}
		return nil
	})
	c.put(t, x)
	x.hold()
	x.checkUntouched(t)
}

// checkUntouched ends the test if a write to a clone has reached the cluster.
func (x *trial) checkUntouched(t *testing.T) {
	t.Helper()
	var got *clientv3.GetResponse
	x.eventually(t, recoverTimeout, func() (err error) {
		ctx, cancel := x.withTimeout(t.Context(), recent)
		defer cancel()
		got, err = x.client.Get(ctx, stagingKey)
		return err
	})
	require.Zero(t, got.Count, "VIOLATION in %s: a write to a copy has changed the original", x.current)
}
