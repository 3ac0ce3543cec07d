package tls

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/services/network/certs"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// member is a single holdfast or etcd process whose flags a test writes itself.
type member struct {
	*runner.Credentials
	// The addresses are host:port. Only plain is always served without TLS.
	client, peer, metrics, plain string
	dir                          string
	process                      *launch.Process // set by start
}

// freeAddresses returns four unused addresses.
func freeAddresses(t *testing.T) (addresses [4]string) {
	t.Helper()
	ports := must(runner.FreePorts(t.Context(), "127.0.0.1"))
	for i, port := range []int{ports["n1"].Admin, ports["n1"].Peer, ports["n1"].Metrics, ports["n2"].Metrics} {
		addresses[i] = fmt.Sprintf("127.0.0.1:%d", port)
	}
	return addresses
}

func newMember(t *testing.T) *member {
	t.Helper()
	a := freeAddresses(t)
	return &member{Credentials: framework.NewCredentials(t), client: a[0], peer: a[1], metrics: a[2], plain: a[3], dir: t.TempDir()}
}

// urlFlags returns the flags for https on all ports but plain, followed by more.
func (m *member) urlFlags(more ...string) []string {
	return slices.Concat(harness.URLFlags("https://"+m.client, "https://"+m.peer), []string{
		"--data-dir=data", "--initial-cluster=default=https://" + m.peer,
		"--listen-metrics-urls=https://" + m.metrics + ",http://" + m.plain,
	}, more)
}

// flags is like urlFlags, with mutual TLS.
func (m *member) flags(more ...string) []string { return m.urlFlags(slices.Concat(m.Flags(), more)...) }

// start runs the program in m.dir until the test ends, and waits until it is healthy.
func (m *member) start(t *testing.T, program string, args []string) {
	t.Helper()
	cmd := exec.Command(framework.Program(t, program), args...)
	cmd.Dir, cmd.SysProcAttr = m.dir, runner.ChildAttributes()
	m.process = launch.Start(t, cmd, timeout)
	harness.AwaitProbe(t, "http://"+m.plain+"/health", http.StatusOK, "", timeout, tick)
}

func (m *member) awaitLog(t *testing.T, texts ...string) {
	t.Helper()
	awaitLine(t, m.process.Output, texts...)
}

func (m *member) write(t *testing.T, name string, data []byte) (path string) {
	t.Helper()
	path = filepath.Join(m.dir, name)
	require.NoError(t, os.WriteFile(path, data, 0o600))
	return path
}

// presenting returns the configuration of a caller that has the certificate and accepts any server.
func presenting(pair certs.Pair) *tls.Config {
	return &tls.Config{Certificates: []tls.Certificate{must(pair.TLS())}, InsecureSkipVerify: true}
}

// onBoth runs a test on etcd and on Holdfast.
func onBoth(t *testing.T, test func(t *testing.T, program string)) {
	t.Helper()
	t.Parallel()
	for _, program := range []string{"etcd", "holdfast"} {
		t.Run(program, func(t *testing.T) {
			t.Parallel()
			test(t, program)
		})
	}
}
