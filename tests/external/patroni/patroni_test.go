// Package patroni_test runs Patroni and PostgreSQL, unchanged, on Holdfast's JSON gateway. It needs both
// installed, so it runs only with -patroni; see `make test-patroni`.
package patroni_test

import (
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
)

var enabled = flag.Bool("patroni", false, "run the test, which needs Patroni and PostgreSQL")

func TestMain(m *testing.M) {
	os.Exit(framework.Main(m, append(framework.SplitPrograms(), "holdfast", "etcdctl")...))
}

const (
	timeout = 2 * time.Minute
	poll    = 200 * time.Millisecond
)

// The TTL of 20 s is Patroni's minimum. Auth stays off: Patroni 3.0 lists the members before it logs in, which
// etcd 3.7 refuses too.
const configuration = `
scope: orders
name: %[1]s
etcd3: {hosts: "%[2]s"}
restapi: {listen: "127.0.0.1:%[3]d", connect_address: "127.0.0.1:%[3]d"}
bootstrap:
  dcs: {ttl: 20, loop_wait: 2, retry_timeout: 5}
  initdb: [{auth: trust}]
postgresql:
  listen: "127.0.0.1:%[4]d"
  connect_address: "127.0.0.1:%[4]d"
  data_dir: %[5]s/data
  bin_dir: %[6]s
  pgpass: %[5]s/pgpass
  parameters: {unix_socket_directories: %[5]s, fsync: "off"}
  authentication: {superuser: {username: postgres}, replication: {username: replicator}}
watchdog: {mode: "off"}
`

// server is one PostgreSQL server with its Patroni.
type server struct {
	name, dir, bin string
	api, port      int
	patroni        *launch.Process
}

// owner returns the user postgres if the test runs as root, which PostgreSQL refuses, and nil otherwise.
func owner(t *testing.T) *syscall.Credential {
	if os.Geteuid() != 0 {
		return nil
	}
	account, err := user.Lookup("postgres")
	require.NoError(t, err)
	uid, _ := strconv.Atoi(account.Uid)
	gid, _ := strconv.Atoi(account.Gid)
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
}

func start(t *testing.T, name string, c *framework.Cluster) *server {
	bins, _ := filepath.Glob("/usr/lib/postgresql/*/bin")
	require.NotEmpty(t, bins, "PostgreSQL is not installed")
	ports, err := runner.FreePorts(t.Context(), "127.0.0.1")
	require.NoError(t, err)
	dir, err := os.MkdirTemp("", "patroni") // another user cannot enter t.TempDir
	require.NoError(t, err)
	s := &server{name: name, dir: dir, bin: bins[len(bins)-1], api: ports["n1"].Admin, port: ports["n1"].Peer}
	hosts := strings.ReplaceAll(strings.Join(c.Endpoints(), ","), "http://", "")
	file := filepath.Join(dir, "patroni.yml")
	require.NoError(t, os.WriteFile(file, fmt.Appendf(nil, configuration, name, hosts, s.api, s.port, dir, s.bin), 0o644))
	cmd := exec.Command("patroni", file)
	cmd.Dir = dir
	if credential := owner(t); credential != nil {
		require.NoError(t, os.Chown(dir, int(credential.Uid), int(credential.Gid)))
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: credential}
	}
	s.patroni = launch.Start(t, cmd, timeout)
	t.Cleanup(func() {
		s.kill()
		os.RemoveAll(dir)
	})
	return s
}

// kill ends Patroni without letting it release its lock, and then PostgreSQL without a checkpoint.
func (s *server) kill() {
	select {
	case <-s.patroni.Exited():
		return
	default:
		s.patroni.Kill()
	}
	text, _ := os.ReadFile(filepath.Join(s.dir, "data", "postmaster.pid"))
	first, _, _ := strings.Cut(string(text), "\n")
	if pid, err := strconv.Atoi(first); err == nil && pid > 1 {
		syscall.Kill(pid, syscall.SIGQUIT)
	}
}

// awaitRole waits until Patroni reports the role, "primary" or "replica".
func (s *server) awaitRole(t *testing.T, role string) {
	t.Helper()
	require.Eventually(t, func() bool {
		response, err := http.Get(fmt.Sprintf("http://127.0.0.1:%d/%s", s.api, role))
		if err != nil {
			return false
		}
		defer response.Body.Close()
		return response.StatusCode == http.StatusOK
	}, timeout, poll, "%s does not become %s", s.name, role)
}

// awaitResult repeats a statement until it succeeds with the given output.
func (s *server) awaitResult(t *testing.T, statement, want string) {
	t.Helper()
	require.Eventually(t, func() bool {
		output, err := exec.Command(filepath.Join(s.bin, "psql"), "-h127.0.0.1", fmt.Sprintf("-p%d", s.port), "-Upostgres", "-qAtc", statement).Output()
		return err == nil && strings.TrimSpace(string(output)) == want
	}, timeout, poll, "%s on %s", statement, s.name)
}

func TestFailover(t *testing.T) {
	if !*enabled {
		t.Skip("needs Patroni and PostgreSQL; run `make test-patroni`")
	}
	for name, system := range map[string]func(testing.TB, framework.Options) *framework.Cluster{
		"standalone": framework.StandaloneCluster, "split": framework.Split,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := system(t, framework.Options{})
			leader := func() string {
				stdout, stderr, err := c.Etcdctl(t, "get", "/service/orders/leader", "--print-value-only")
				require.NoError(t, err, stderr)
				return strings.TrimSpace(stdout)
			}
			first := start(t, "first", c)
			first.awaitRole(t, "primary")
			second := start(t, "second", c)
			second.awaitRole(t, "replica")
			first.awaitResult(t, "create table orders as select 1 as id", "")
			second.awaitResult(t, "select count(*) from orders", "1")
			require.Equal(t, "first", leader())

			first.kill()
			second.awaitRole(t, "primary")
			second.awaitResult(t, "insert into orders values (2); select count(*) from orders", "2")
			require.Equal(t, "second", leader())
		})
	}
}
