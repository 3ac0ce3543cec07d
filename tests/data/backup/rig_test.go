package backup

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
	"github.com/holdfastdb/holdfast/tests/internal/testctx"
	"github.com/holdfastdb/holdfast/tests/internal/world"
)

func TestMain(m *testing.M) {
	flag.Parse()
	// The tests mostly wait for other processes, so more of them run at once than there are CPUs.
	explicit := false
	flag.Visit(func(f *flag.Flag) { explicit = explicit || f.Name == "test.parallel" })
	if !explicit {
		_ = flag.Set("test.parallel", "4")
	}
	os.Exit(framework.Main(m, append(framework.SplitPrograms(), "holdfast", "etcd", "etcdutl")...))
}

const (
	timeout   = 90 * time.Second
	poll      = 20 * time.Millisecond
	accessKey = "test-access-key"
	secretKey = "test-secret"
)

var bounded = testctx.Factory(timeout)

// ok returns a function that fails the test if err is set, as in ok(client.Get(ctx, key))(t).
func ok[T any](value T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		require.NoError(t, err)
		return value
	}
}

// command returns `holdfast backup ARGS` with static credentials and nothing of the test's environment,
// so it cannot find other credentials or ask a metadata service.
func command(ctx context.Context, t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.CommandContext(ctx, framework.Program(t, "holdfast"), append([]string{"backup"}, args...)...)
	cmd.Env = []string{
		"AWS_ACCESS_KEY_ID=" + accessKey, "AWS_SECRET_ACCESS_KEY=" + secretKey, "AWS_EC2_METADATA_DISABLED=true",
		"TMPDIR=" + t.TempDir(),
	}
	return cmd
}

func succeeds(t *testing.T, args ...string) (stdout string) {
	t.Helper()
	var out, stderr strings.Builder
	ctx := bounded(t)
	cmd := command(ctx, t, args...)
	cmd.Stdout = &out
	cmd.Stderr = &stderr
	require.NoError(t, launch.Run(ctx, cmd), "%v: %s", args, &stderr)
	return out.String()
}

// isPartial returns all output of a command that must exit with the code of a partial result.
func isPartial(t *testing.T, args ...string) string {
	t.Helper()
	output, code := outcome(t, args...)
	require.Equal(t, 4, code, output)
	return output
}

// outcome returns all output of a command, and its exit code.
func outcome(t *testing.T, args ...string) (string, int) {
	t.Helper()
	var out strings.Builder
	ctx := bounded(t)
	cmd := command(ctx, t, args...)
	cmd.Stdout = &out
	cmd.Stderr = &out
	code := launch.ExitCode(launch.Run(ctx, cmd))
	return out.String(), code
}

// fails returns the error line of a command that must exit with 1.
func fails(t *testing.T, args ...string) string {
	t.Helper()
	out, code := outcome(t, args...)
	require.Equal(t, 1, code, "%v: %s", args, out)
	_, line, found := strings.Cut(out, "holdfast: ")
	require.True(t, found, "%s", out)
	return line
}

// instance is a running `backup run`.
type instance struct {
	*launch.Process
	http *http.Client
}

func endpoints(c *framework.Cluster) string { return "--endpoints=" + strings.Join(c.Endpoints(), ",") }

func startBackup(t *testing.T, c *framework.Cluster, bucket string, flags ...string) *instance {
	t.Helper()
	return startBackupAt(t, endpoints(c), bucket, flags...)
}

func startBackupAt(t *testing.T, endpoints, bucket string, flags ...string) *instance {
	t.Helper()
	if w := world.Current(); w != nil { // the tests compare their own times with those of the backup and the member
		w.Machine("").SetClock(0)
		w.Machine("s1").SetClock(0)
	}
	network, address, url := metricsListener(t)
	b := &instance{}
	from := host.Current()
	b.http = &http.Client{Timeout: timeout, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return from.Dial(ctx, network, address)
		},
	}}
	args := []string{"run", endpoints, "--to", bucket, "--flush-interval=50ms", "--listen-metrics-urls=" + url}
	b.Process = launch.Start(t, command(t.Context(), t, append(args, flags...)...), timeout)
	return b
}

// metricsListener returns a Unix socket, or a port in a simulated world, which has no Unix sockets.
func metricsListener(t *testing.T) (network, address, url string) {
	t.Helper()
	if world.Current() != nil {
		ports := ok(runner.FreePorts(t.Context(), "127.0.0.1"))(t)
		address = fmt.Sprint("127.0.0.1:", ports["n1"].Admin)
		return "tcp", address, "http://" + address
	}
	dir := ok(os.MkdirTemp("", "backup"))(t) // short enough for a socket
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	address = filepath.Join(dir, "metrics")
	return "unix", address, "unix://" + address
}

// stop waits until the backup is complete and then stops it gracefully.
func (b *instance) stop(t *testing.T) {
	t.Helper()
	b.catchUp(t)
	require.NoError(t, b.Signal(syscall.SIGTERM))
	require.Zero(t, b.ExitCode(t))
}

func (b *instance) get(path string) (int, []byte) {
	response, err := b.http.Get("http://backup" + path)
	if err != nil {
		return 0, nil
	}
	defer response.Body.Close()
	body, _ := io.ReadAll(response.Body)
	return response.StatusCode, body
}

// metric returns holdfast_backup_NAME, or -1 if it is not served.
func (b *instance) metric(name string) float64 {
	_, page := b.get("/metrics")
	match := regexp.MustCompile(`(?m)^holdfast_backup_` + name + ` (\S+)$`).FindSubmatch(page)
	if match == nil {
		return -1
	}
	value, _ := strconv.ParseFloat(string(match[1]), 64)
	return value
}

func (b *instance) await(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for deadline := time.Now().Add(timeout); !condition(); {
		select {
		case <-b.Exited():
			t.Fatalf("the backup exited before %s", what)
		case <-time.After(poll):
			require.True(t, time.Now().Before(deadline), "timed out before %s", what)
		}
	}
}

func (b *instance) awaitLog(t *testing.T, text string) {
	t.Helper()
	b.await(t, "it logged "+text, func() bool { return strings.Contains(b.Output(), text) })
}

func unixNow() float64 { return time.Duration(time.Now().UnixNano()).Seconds() }

// catchUp waits until every write so far is restorable.
func (b *instance) catchUp(t *testing.T) {
	t.Helper()
	now := unixNow()
	b.await(t, "it caught up", func() bool { return b.metric("last_success_timestamp_seconds") > now })
}

// awaitRestorable waits until the end of the newest timeline has the state. catchUp does not cover the users
// of a source that is polled.
func (b *instance) awaitRestorable(t *testing.T, bucket string, want state) {
	t.Helper()
	b.catchUp(t)
	b.await(t, "the end of the backup had the last leases and users", func() bool {
		ranges := list(t, bucket)
		return reflect.DeepEqual(want, fileState(t, restore(t, bucket, fmt.Sprint("--timeline=", ranges[len(ranges)-1].Timeline))))
	})
}

// snapshot waits for a snapshot that was started after the call.
func (b *instance) snapshot(t *testing.T) {
	t.Helper()
	for range 2 { // the first may have been under way
		now := unixNow()
		b.await(t, "a snapshot", func() bool { return b.metric("last_snapshot_timestamp_seconds") > now })
	}
}

// listed is a range in the output of `backup list`.
type listed struct {
	Timeline, Snapshots  int
	Reason, Gap, Problem string
	First                int64  `json:"first_revision"`
	Last                 int64  `json:"last_revision"`
	FirstTime            string `json:"first_time"`
	LastTime             string `json:"last_time"`
}

// list returns the ranges of a bucket. The command must fail if one has a problem.
func list(t *testing.T, bucket string) []listed {
	t.Helper()
	var out struct{ Ranges []listed }
	output, code := outcome(t, "list", "--from", bucket, "-w", "json")
	require.NoError(t, json.NewDecoder(bytes.NewBufferString(output)).Decode(&out), output)
	damaged := slices.ContainsFunc(out.Ranges, func(r listed) bool { return r.Problem != "" })
	require.Equal(t, damaged || strings.Contains(output, "is lost or not stored yet"), code != 0, output)
	return out.Ranges
}

// restore returns the path of a restored snapshot file.
func restore(t *testing.T, bucket string, flags ...string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "restored.db")
	succeeds(t, slices.Concat([]string{"restore", "--from", bucket, "--output", path}, flags)...)
	return path
}

func atRevision(revision int64) string { return "--revision=" + strconv.FormatInt(revision, 10) }

func atTime(t time.Time) string { return "--time=" + t.Format(time.RFC3339Nano) }
