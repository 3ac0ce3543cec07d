package operator

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/metadata"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
)

// logLine returns the first JSON line that has all of the texts.
func logLine(t *testing.T, p *launch.Process, texts ...string) (line map[string]any) {
	t.Helper()
	pattern := regexp.MustCompile(`\{.*` + strings.Join(texts, ".*") + `.*`)
	require.Eventually(t, func() bool { return pattern.MatchString(p.Output()) }, timeout, poll, "no line with %q", texts)
	require.NoError(t, json.Unmarshal([]byte(pattern.FindString(p.Output())), &line))
	return line
}

func TestSlowRequestsAreLogged(t *testing.T) {
	t.Parallel()
	flags, client := member(t, "m1")
	p := start(t, t.TempDir(), nil, "holdfast", append(flags, "--warning-unary-request-duration=1ns", "--warning-apply-duration=1ns")...)
	put(t, client, "slow\nkey")
	_, err := pb.NewKVClient(framework.Dial(t, framework.HostPort(t, client))).Range(bounded(t), &pb.RangeRequest{Key: []byte("read")})
	require.NoError(t, err)

	line := logLine(t, p, "slow request", "KV/Put")
	require.Equal(t, "slow\nkey", line["key"])
	require.InDelta(t, 13, line["request_bytes"], 0)
	require.Regexp(t, `^127\.0\.0\.1:\d+$`, line["remote"])
	_, err = time.ParseDuration(line["took"].(string))
	require.NoError(t, err)
	require.Equal(t, "slow\nkey", logLine(t, p, "apply request took too long", `"Put"`)["key"])
	require.Equal(t, "read", logLine(t, p, "apply request took too long", `"Range"`)["key"])

	require.Regexp(t, `^logging/slowlog\.go:\d+$`, line["caller"])
	for _, key := range []string{"ts", "time"} {
		at, err := time.Parse(time.RFC3339Nano, line[key].(string))
		require.NoError(t, err)
		require.WithinDuration(t, time.Now(), at, time.Minute)
	}
}

func TestLogOutputs(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	flags, client := member(t, "m1")
	file := filepath.Join(dir, "holdfast.log")
	earlier := strings.Repeat("an earlier line\n", 1<<16) // as large as maxsize
	require.NoError(t, os.WriteFile(file, []byte(earlier), 0o600))
	p := start(t, dir, nil, "holdfast", append(flags, "--log-outputs=stdout,"+file, "--log-format=console",
		"--enable-log-rotation", `--log-rotation-config-json={"maxsize": 1}`)...)
	put(t, client, "k")
	require.NoError(t, p.Process.Signal(syscall.SIGTERM))
	require.Zero(t, p.ExitCode(t))

	logged, err := os.ReadFile(file)
	require.NoError(t, err)
	for _, text := range []string{string(logged), p.Output()} {
		require.Regexp(t, `(?m)^time=\S+ level=info caller=\S+ msg="starting holdfast"`, text)
		require.NotContains(t, text, "an earlier line")
	}
	rotated, err := filepath.Glob(filepath.Join(dir, "holdfast-*.log"))
	require.NoError(t, err)
	require.Len(t, rotated, 1)
	kept, err := os.ReadFile(rotated[0])
	require.NoError(t, err)
	require.Len(t, kept, len(earlier))

	for want, bad := range map[string][]string{
		`cannot log to "missing/x.log"`:         {"--log-outputs=missing/x.log"},
		"exactly one file":                      {"--enable-log-rotation"},
		"--log-rotation-config-json is invalid": {"--enable-log-rotation", "--log-outputs=x.log", "--log-rotation-config-json={"},
	} {
		p := start(t, dir, nil, "holdfast", append(flags, bad...)...)
		require.Equal(t, 1, p.ExitCode(t))
		require.Contains(t, p.Output(), want)
	}
}

func TestPeerRoutesAndRequestCounts(t *testing.T) {
	t.Parallel()
	for _, c := range []*framework.Cluster{framework.Etcd(t, framework.Options{}), framework.Standalone(t, framework.Options{})} {
		_, version := framework.Get(t, c.PeerURL("s1")+"/version")
		require.Regexp(t, `^\{"etcdserver":"3\.7\.\d+","etcdcluster":"3\.7\.0","storage":"[^"]+"\}$`, version, c.Name)
		list, err := c.Client(t).MemberList(bounded(t))
		require.NoError(t, err)
		want, err := json.Marshal([]map[string]any{{
			"id": list.Members[0].ID, "name": "s1", "peerURLs": list.Members[0].PeerURLs, "clientURLs": list.Members[0].ClientURLs,
		}})
		require.NoError(t, err)
		_, members := framework.Get(t, c.PeerURL("s1")+"/members")
		require.JSONEq(t, string(want), members, c.Name)

		kv := pb.NewKVClient(c.Conn(t, c.ClientURL("s1")))
		for _, version := range []string{"3.4", "3.4", "not a version"} {
			_, err := kv.Range(metadata.AppendToOutgoingContext(bounded(t), rpctypes.MetadataClientAPIVersionKey, version), &pb.RangeRequest{Key: []byte("k")})
			require.NoError(t, err)
		}
		_, metrics := framework.Get(t, c.ClientURL("s1")+"/metrics")
		require.Contains(t, metrics, "\n"+`etcd_server_client_requests_total{client_api_version="3.4",type="unary"} 2`+"\n", c.Name)
		require.Equal(t, strings.HasPrefix(c.Name, "etcd"), strings.Contains(metrics, "not a version"), "only etcd lets clients invent labels")
	}
}
