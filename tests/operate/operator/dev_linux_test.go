package operator

import (
	"bytes"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
)

// devCommand returns `holdfast dev` with its own TMPDIR, and checks at the end of the test that
// neither data nor a process is left.
func devCommand(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	tmp, err := os.MkdirTemp("", "dev") // another user could not reach t.TempDir
	require.NoError(t, err)
	program := framework.Program(t, "holdfast")
	cmd := exec.Command(program, append([]string{"dev"}, args...)...)
	cmd.Env = []string{"TMPDIR=" + tmp, "PATH=" + filepath.Dir(program) + ":" + os.Getenv("PATH")}
	t.Cleanup(func() {
		// A process shows no variables while it becomes another program, as the guard's shell does to delete the
		// data. So an empty list of processes does not yet mean that the deletion is over.
		require.EventuallyWithT(t, func(ct *assert.CollectT) {
			require.Empty(ct, processesWith(cmd.Env[0]))
			require.NoError(ct, os.Remove(tmp))
		}, timeout, poll)
	})
	return cmd
}

// processesWith returns the processes that have the variable.
func processesWith(variable string) (found []string) {
	paths, _ := filepath.Glob("/proc/[0-9]*/environ")
	for _, path := range paths {
		if env, _ := os.ReadFile(path); bytes.Contains(env, []byte(variable+"\x00")) {
			found = append(found, path)
		}
	}
	return found
}

func TestDevReturnsTheExitCode(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		args []string
		code int
		text string
	}{
		{[]string{"--", "sh", "-c", "exit 42"}, 42, "ready"},
		{[]string{"--", "sh", "-c", "kill -9 $$"}, -1, "ready"},
		{[]string{"--", "no-such-program"}, 127, `cannot run "no-such-program"`},
		{[]string{"--", "/etc/passwd"}, 126, "permission denied"},
		{[]string{"--"}, 1, "a command must follow"},
		{[]string{"go", "test", "-race"}, 1, "put -- before it"},
		{[]string{"--wipe"}, 1, "only for dev start"},
		{[]string{"--members", "0"}, 1, "from 1 to 7"},
		{[]string{"--members", "8", "--", "true"}, 1, "from 1 to 7"},
		{[]string{"start", "m1", "--endpoints", localURL(freePorts(t).Peer)}, 1, "no `holdfast dev`"},
		{[]string{"start", "m1", "--listen-all"}, 1, "only for a new cluster"},
		{[]string{"start", "m1", "--members", "5"}, 1, "only for a new cluster"},
		{[]string{"kill", "m1", "--port", "5"}, 1, "only for a new cluster"},
		{[]string{"--port", "65536"}, 1, "from 0 to 65535"},
		{[]string{"--port", "65500", "--members", "3"}, 1, "too high for 3 members"},
		{[]string{"--member-flag", "1024"}, 1, "one whole flag"},
		{[]string{"--member-flag=--wal-dir=" + t.TempDir()}, 1, "cannot set --wal-dir"},
		{[]string{"--member-flag=--help", "--", "true"}, 1, "holdfast --help"},
		{[]string{"--member-flag=-h", "--members", "2", "--", "true"}, 1, "holdfast --help"},
		{[]string{"--member-flag=--version=true", "--", "true"}, 1, "holdfast --help"},
		{[]string{"--member-flag=--no-such-flag", "--", "true"}, 1, "no-such-flag"},
		{[]string{"--member-flag=--no-such-flag", "--members", "2", "--", "true"}, 1, "no-such-flag"},
		{[]string{"__guard", "0"}, 1, "only holdfast dev"},
	} {
		dev := launch.Start(t, devCommand(t, test.args...), timeout)
		require.Equal(t, test.code, dev.ExitCode(t), "%q: %s", test.args, dev.Output())
		require.Contains(t, dev.Output(), test.text)
	}
}

func TestDevIgnoresOtherClusters(t *testing.T) {
	t.Parallel()
	for _, members := range []string{"1", "3"} {
		data := t.TempDir()
		cmd := devCommand(t, "--members", members, "--", "sh", "-ec",
			`holdfast ctl put k; holdfast ctl get k --print-value-only; env | grep -c -e ^ETCD -e ^HOLDFAST`)
		cmd.Env = append(cmd.Env, "ETCD_DATA_DIR="+data, "ETCD_WAL_DIR="+data, "ETCD_CONFIG_FILE="+data+"/missing",
			"HOLDFAST_AUDIT_LOG="+data+"/audit", "ETCDCTL_ENDPOINTS=127.0.0.1:1", "ETCDCTL_CACERT="+data+"/missing")
		var stderr strings.Builder
		cmd.Stdin, cmd.Stderr = strings.NewReader("from stdin"), &stderr
		stdout, err := cmd.Output()
		require.NoError(t, err, stderr.String())
		require.Equal(t, "OK\nfrom stdin\n1\n", string(stdout))
		require.Contains(t, stderr.String(), "runs without ETCD_DATA_DIR, ")
		require.NoError(t, os.Remove(data), "it stays empty")
	}
}

// A user of the container expects these variables to protect it, as they do a server's.
func TestDevOnAllInterfacesRefusesTheSettingsThatItWouldIgnore(t *testing.T) {
	t.Parallel()
	cmd := devCommand(t, "--listen-all", "--", "true")
	cmd.Env = append(cmd.Env, "ETCD_ROOT_PASSWORD=secret", "HOLDFAST_AUDIT_LOG=audit", "ETCD_QUOTA_BACKEND_BYTES=1000000",
		"ETCD_VERSION=3.7", "ETCD_SERVICE_HOST=10.0.0.1", "HOLDFAST_MEMBERS=1", "ETCD_NAME=")
	dev := launch.Start(t, cmd, timeout)
	require.Equal(t, 1, dev.ExitCode(t), dev.Output())
	require.Contains(t, dev.Output(), "ignore ETCD_QUOTA_BACKEND_BYTES, ETCD_ROOT_PASSWORD, HOLDFAST_AUDIT_LOG:")
	require.NotContains(t, dev.Output(), "secret")
}

func TestNothingOutlivesDev(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(pid int) error{
		"SIGKILL":          func(pid int) error { return syscall.Kill(pid, syscall.SIGKILL) },
		"SIGKILL of a job": func(pid int) error { return syscall.Kill(-pid, syscall.SIGKILL) },
	} {
		t.Run(name, func(t *testing.T) {
			cmd := devCommand(t, "--members", "3", "--", "sh", "-c", "echo running; exec sleep 600")
			cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
			launch.Start(t, cmd, timeout).Await(t, "running")
			require.NoError(t, end(cmd.Process.Pid))
		})
	}
	t.Run("SIGKILL without a command", func(t *testing.T) {
		// This claim keeps the console off its usual port.
		if claim, err := new(net.ListenConfig).ListenPacket(t.Context(), "udp", "127.0.0.1:2400"); err == nil {
			defer claim.Close()
		}
		dev := launch.Start(t, devCommand(t, "--port", strconv.Itoa(freePorts(t).Peer)), timeout)
		dev.Await(t, "Ctrl-C stops")
		dev.Kill()
	})
	t.Run("SIGKILL of the guard", func(t *testing.T) {
		cmd := devCommand(t, "--members", "3", "--", "sh", "-c", "echo running; exec sleep 600")
		dev := launch.Start(t, cmd, timeout)
		dev.Await(t, "running")
		guards := 0
		for _, path := range processesWith(cmd.Env[0]) {
			args, _ := os.ReadFile(filepath.Join(filepath.Dir(path), "cmdline"))
			if bytes.HasSuffix(args, []byte("\x00__guard\x00")) {
				pid, err := strconv.Atoi(filepath.Base(filepath.Dir(path)))
				require.NoError(t, err)
				require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
				guards++
			}
		}
		require.Equal(t, 1, guards)
	})
}

func TestDevTakesAPortAndFlagsAndShowsWarnings(t *testing.T) {
	t.Parallel()
	port := strconv.Itoa(freePorts(t).Peer)
	for range 2 { // the second run follows at once, on the same port
		dev := launch.Start(t, devCommand(t, "--port", port, "--member-flag=--max-snapshots=1", "--",
			"env", "ETCDCTL_ENDPOINTS=127.0.0.1:"+port, "holdfast", "ctl", "put", "k", "v"), timeout)
		require.Zero(t, dev.ExitCode(t))
		require.Contains(t, dev.Output(), "--max-snapshots is ignored")
		require.NotContains(t, dev.Output(), "--unsafe-no-fsync")
	}
	for _, members := range []string{"1", "3"} {
		cmd := devCommand(t, "--members", members, "--member-flag=--quota-backend-bytes=1", "--",
			"sh", "-c", "holdfast ctl put k v; exec sleep 600")
		cmd.Env = append(cmd.Env, "HOLDFAST_PORT=tcp://10.0.0.1:2379") // as in a pod
		dev := launch.Start(t, cmd, timeout)
		dev.Await(t, "Error: etcdserver: mvcc: database space exceeded")
		dev.Await(t, ` | {"time"`)
		dev.Await(t, "NOSPACE")
	}
}

func TestDevRefusesAChosenPortThatIsTaken(t *testing.T) {
	t.Parallel()
	port := strconv.Itoa(freePorts(t).Peer)
	taken, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:"+port)
	require.NoError(t, err)
	defer taken.Close()
	dev := launch.Start(t, devCommand(t, "--port", port, "--", "true"), timeout)
	require.Equal(t, 1, dev.ExitCode(t))
	require.Contains(t, dev.Output(), "port "+port+" is in use")
}

func TestTheClusterServesUntilTheCommandHasHandledASignal(t *testing.T) {
	t.Parallel()
	dev := launch.Start(t, devCommand(t, "--", "sh", "-c",
		`trap 'holdfast ctl put k v && exit 7' TERM; echo running; while :; do sleep 0.1; done`), timeout)
	dev.Await(t, "running")
	require.Equal(t, 7, dev.Stop(t))
}

func TestTheCommandOfDevHasTheTerminal(t *testing.T) {
	t.Parallel()
	dev, keyboard := onTerminal(t, "dev", "--", "sh", "-c",
		`trap 'exit 9' INT; read line; echo "got $line"; while :; do sleep 0.1; done`)
	_, err := keyboard.WriteString("text\n")
	require.NoError(t, err)
	dev.Await(t, "got text")
	_, err = keyboard.WriteString("\x03")
	require.NoError(t, err)
	require.Equal(t, 9, dev.ExitCode(t))
}

func TestDevMembersStartAgain(t *testing.T) {
	t.Parallel()
	dev := launch.Start(t, devCommand(t, "--members", "3", "--", "sh", "-exc", `
		holdfast ctl put k kept
		holdfast dev start m1 && exit 1
		holdfast dev kill m4 && exit 1
		holdfast dev kill m1 --endpoints "" && exit 1
		holdfast dev kill m1 --endpoints ",127.0.0.1:1" && exit 1
		holdfast dev kill m1 --endpoints "127.0.0.2:${ETCDCTL_ENDPOINTS##*:}" && exit 1
		holdfast dev kill m1 --endpoints "localhost:${ETCDCTL_ENDPOINTS##*:}"
		HOLDFAST_MEMBERS=3 holdfast dev kill m2; TMPDIR=/missing holdfast dev kill m3
		holdfast dev start m1 --wipe && exit 1
		holdfast dev start m1; holdfast dev start m2
		holdfast dev start m3 --wipe
		holdfast ctl get k | grep kept`), timeout)
	require.Zero(t, dev.ExitCode(t), dev.Output())
}

func TestDevLeavesATakenPortAlone(t *testing.T) {
	t.Parallel()
	// This is how another dev cluster holds the port. If the test cannot take it, one does.
	if claim, err := new(net.ListenConfig).ListenPacket(t.Context(), "udp", "127.0.0.1:2379"); err == nil {
		defer claim.Close()
	}
	dev := launch.Start(t, devCommand(t), timeout)
	dev.Await(t, "Ctrl-C stops")
	require.Contains(t, dev.Output(), "port 2379 is in use")
	printed := func(pattern string) string { return regexp.MustCompile(pattern).FindStringSubmatch(dev.Output())[1] }
	_, page := framework.Get(t, printed(`console at (\S+)`))
	require.Contains(t, page, "<title>Holdfast</title>")
	_, health := framework.Get(t, printed(`ETCDCTL_ENDPOINTS=(\S+)`)+"/health")
	require.Contains(t, health, "true")
	require.NoError(t, dev.Signal(os.Interrupt))
	require.Zero(t, dev.ExitCode(t))
}
