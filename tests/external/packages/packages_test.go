// Package packages_test checks what `make dist` and `make install` produce, outside the checkout. It runs only
// with -packages, which `make test-packages` passes.
package packages_test

import (
	"context"
	"debug/buildinfo"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

var enabled = flag.Bool("packages", false, "Test the files in dist/.")

const timeout = time.Minute

// run returns the output of a command that must succeed.
func run(t *testing.T, dir, program string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s", out)
	return string(out)
}

func read(t *testing.T, path ...string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(path...))
	require.NoError(t, err)
	return string(data)
}

func checkout(t *testing.T) string {
	t.Helper()
	if !*enabled {
		t.Skip("needs the files that `make test-packages` builds")
	}
	root, err := framework.Root()
	require.NoError(t, err)
	return root
}

// built returns the one file in dist/ that matches a pattern.
func built(t *testing.T, pattern string) string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(checkout(t), "dist", pattern))
	require.NoError(t, err)
	require.Len(t, files, 1, pattern)
	return files[0]
}

func TestChecksums(t *testing.T) {
	out := run(t, filepath.Dir(built(t, "SHA256SUMS")), "sha256sum", "--check", "SHA256SUMS")
	for _, suffix := range []string{".tar.gz", ".deb", ".rpm"} {
		require.Contains(t, out, suffix+": OK")
	}
}

func TestTarball(t *testing.T) {
	dir := t.TempDir()
	run(t, dir, "tar", "--strip-components=1", "-xzf", built(t, "*linux_"+runtime.GOARCH+".tar.gz"))
	checkInstallation(t, dir, "/usr/local", read(t, dir, "share/doc/holdfast/holdfast.yml"))
}

func TestDebianPackage(t *testing.T) {
	dir := t.TempDir()
	run(t, dir, "dpkg-deb", "--raw-extract", built(t, "*_"+runtime.GOARCH+".deb"), ".")
	require.Equal(t, "/etc/holdfast/holdfast.yml", strings.TrimSpace(read(t, dir, "DEBIAN/conffiles")))
	checkInstallation(t, filepath.Join(dir, "usr"), "/usr", read(t, dir, "etc/holdfast/holdfast.yml"))
}

func TestMakeInstall(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "with space")
	run(t, checkout(t), "make", "install", "DESTDIR="+dir, "PREFIX=/opt/holdfast")
	dir = filepath.Join(dir, "opt/holdfast")
	checkInstallation(t, dir, "/opt/holdfast", read(t, dir, "share/doc/holdfast/holdfast.yml"))
}

// checkInstallation checks the files in dir, which are meant for prefix, and serves with the configuration.
func checkInstallation(t *testing.T, dir, prefix, config string) {
	t.Helper()
	programs, err := os.ReadDir(filepath.Join(dir, "bin"))
	require.NoError(t, err)
	require.Len(t, programs, 5)
	for _, program := range programs {
		name := program.Name()
		require.True(t, strings.HasPrefix(name, "holdfast"), name)
		require.Contains(t, run(t, dir, "bin/"+name, "--help"), "Usage: "+name+" ")
		checkLicenses(t, filepath.Join(dir, "bin", name), read(t, dir, "share/doc/holdfast/THIRD_PARTY_LICENSES"))
		require.Contains(t, read(t, dir, "share/man/man1", name+".1"), name+" - Run ")
		require.Contains(t, read(t, dir, "share/bash-completion/completions", name), "__start_"+name+" "+name+"\n")
		require.Contains(t, read(t, dir, "share/zsh/site-functions", "_"+name), "#compdef "+name+"\n")
		require.Contains(t, read(t, dir, "share/fish/vendor_completions.d", name+".fish"), "complete -c "+name+" ")
	}
	require.Contains(t, read(t, dir, "lib/systemd/system/holdfast.service"), "\nExecStart="+prefix+"/bin/holdfast --config-file ")
	checkServing(t, filepath.Join(dir, "bin/holdfast"), config)
}

// checkLicenses checks that the text has the licence of each module that the program says it contains.
func checkLicenses(t *testing.T, program, text string) {
	t.Helper()
	info, err := buildinfo.ReadFile(program)
	require.NoError(t, err)
	require.NotEmpty(t, info.Deps)
	titles := regexp.MustCompile(`(?m)^======== .*`).FindAllString(text, -1)
	require.Contains(t, titles, "======== Go "+info.GoVersion+": LICENSE")
	for _, module := range info.Deps {
		if !strings.HasPrefix(module.Path, repository) {
			require.Contains(t, strings.Join(titles, "\n"), " "+module.Path+" "+module.Version+": LICENSE")
		}
	}
	require.Regexp(t, `github.com/prometheus/common \S+: NOTICE`, strings.Join(titles, "\n"))
}

// checkServing changes only the ports and the data directory of the configuration.
func checkServing(t *testing.T, program, config string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	plan, err := runner.FreePorts(ctx, "127.0.0.1")
	require.NoError(t, err)
	endpoint, peer := fmt.Sprintf("127.0.0.1:%d", plan["proxy1"].Client), fmt.Sprintf("127.0.0.1:%d", plan["n1"].Peer)
	file := filepath.Join(t.TempDir(), "holdfast.yml")
	config = strings.NewReplacer("127.0.0.1:2379", endpoint, "127.0.0.1:2380", peer, "/var/lib/holdfast", t.TempDir()).Replace(config)
	require.NoError(t, os.WriteFile(file, []byte(config), 0o600))

	stop := start(ctx, t, program, file)
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}})
	require.NoError(t, err)
	defer client.Close()
	events := client.Watch(ctx, "key", clientv3.WithRev(1))
	put := func(value string) {
		_, err := client.Put(ctx, "key", value)
		require.NoError(t, err)
		response := <-events
		require.Len(t, response.Events, 1)
		require.Equal(t, value, string(response.Events[0].Kv.Value))
	}
	put("before")
	stop()
	defer start(ctx, t, program, file)()
	got, err := client.Get(ctx, "key")
	require.NoError(t, err)
	require.Len(t, got.Kvs, 1)
	require.Equal(t, "before", string(got.Kvs[0].Value))
	put("after")
}

// start runs the program as the unit does, and waits for its readiness notification.
func start(ctx context.Context, t *testing.T, program, config string) (stop func()) {
	t.Helper()
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: fmt.Sprintf("@holdfast-test-%d", os.Getpid())})
	require.NoError(t, err)
	defer socket.Close()
	cmd := exec.CommandContext(ctx, program, "--config-file", config)
	cmd.Dir, cmd.Env, cmd.Stderr = t.TempDir(), []string{"NOTIFY_SOCKET=" + socket.LocalAddr().String()}, t.Output()
	require.NoError(t, cmd.Start())
	require.NoError(t, socket.SetReadDeadline(time.Now().Add(timeout)))
	message := make([]byte, 64)
	n, err := socket.Read(message)
	require.NoError(t, err)
	require.Equal(t, "READY=1", string(message[:n]))
	return func() {
		require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
		require.NoError(t, cmd.Wait())
	}
}
