package operator

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

func put(t *testing.T, client, key string) {
	t.Helper()
	kv := pb.NewKVClient(framework.Dial(t, framework.HostPort(t, client)))
	_, err := kv.Put(bounded(t), &pb.PutRequest{Key: []byte(key), Value: []byte("v")}, grpc.WaitForReady(true))
	require.NoError(t, err)
}

func TestStartLogsVersionDataDirectoryAndSettings(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	flags, _ := member(t, "m1")
	p := start(t, dir, nil, "holdfast", append(flags, "--snapshot-count", "77")...)
	p.Await(t, "holdfast: ready")
	p.Await(t, "starting holdfast")
	text := regexp.MustCompile(`.*"starting holdfast".*`).FindString(p.Output())
	var line struct {
		Version  string
		DataDir  string `json:"data_dir"`
		Settings map[string]string
	}
	require.NoError(t, json.Unmarshal([]byte(text), &line))
	require.NotEmpty(t, line.Version)
	require.Equal(t, filepath.Join(dir, "m1.holdfast"), line.DataDir)
	require.Equal(t, "77", line.Settings["snapshot-count"])
	require.Equal(t, "1000", line.Settings["election-timeout"], "defaults are listed too")
}

func TestFullLogPipeStallsNothing(t *testing.T) {
	t.Parallel()
	r, w, err := os.Pipe()
	require.NoError(t, err)
	defer r.Close()
	defer w.Close()
	require.NoError(t, w.SetWriteDeadline(time.Now().Add(time.Second)))
	_, err = w.Write(make([]byte, 4<<20))
	require.ErrorIs(t, err, os.ErrDeadlineExceeded, "the pipe is full")

	flags, client := member(t, "m1")
	p := start(t, t.TempDir(), w, "holdfast", append(flags, "--log-level", "debug")...)
	put(t, client, "k")
	require.NoError(t, p.Process.Signal(syscall.SIGTERM))
	require.Zero(t, p.ExitCode(t))
}

func TestClosedLogPipeIsSurvivedAndCounted(t *testing.T) {
	t.Parallel()
	r, w, err := os.Pipe()
	require.NoError(t, err)
	require.NoError(t, r.Close())
	defer w.Close()

	flags, client := member(t, "m1")
	start(t, t.TempDir(), w, "holdfast", flags...)
	put(t, client, "k")
	_, metrics := framework.Get(t, client+"/metrics")
	require.Regexp(t, `(?m)^holdfast_log_lines_dropped_total [1-9]`, metrics)
}

const secret = "s3cr3t"

func TestNATSCredentialsAreNotShown(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		server []string
		prefix string
		logged string
	}{
		"token":                {[]string{"--auth", secret}, "nats://" + secret, "bus connected"},
		"token without scheme": {[]string{"--auth", secret}, secret, "bus connected"},
		"password":             {[]string{"--user", "u", "--pass", secret}, "nats://u:" + secret, "bus connected"},
		"wrong token":          {[]string{"--auth", "other"}, "nats://" + secret, "uthorization"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ports := freePorts(t)
			address, metrics := framework.HostPort(t, localURL(ports.Admin)), localURL(ports.Metrics)
			_, port, _ := strings.Cut(address, ":")
			start(t, t.TempDir(), nil, "nats-server", append(c.server, "--addr", "127.0.0.1", "--port", port)...).Await(t, "Server is ready")
			p := start(t, t.TempDir(), nil, "consensus-node", "--nats-url", c.prefix+"@"+address, "--log-level", "debug", "--enable-pprof",
				"--listen-peer-urls", localURL(ports.Peer), "--initial-advertise-peer-urls", localURL(ports.Peer), "--listen-metrics-urls", metrics)
			p.Await(t, c.logged)
			p.Await(t, "consensus-node: ready")
			for _, path := range []string{"/metrics", "/health", "/debug/pprof/cmdline"} {
				_, body := framework.Get(t, metrics+path)
				require.NotContains(t, body, secret, path)
			}
			require.NotContains(t, p.Output(), secret)
		})
	}
}

func TestRefusedSettingsDoNotShowCredentials(t *testing.T) {
	t.Parallel()
	base := []string{"--listen-peer-urls", "http://127.0.0.1:0", "--initial-advertise-peer-urls", "http://127.0.0.1:1"}
	for _, args := range [][]string{
		{"--nats-url", "nats://u:" + secret + "#x@127.0.0.1:1"},
		{"--nats-url", "nats://127.0.0.1/" + secret + "@127.0.0.1:1"},
		{"--nats-url", "nats://127.0.0.1:1,", secret + "@127.0.0.1"},
		{"---nats-url=nats://" + secret + "@127.0.0.1:1"},
		{"--otlp-endpoint", "https://u:" + secret + "@127.0.0.1:1"},
		{"--otlp-endpoint", "u:" + secret + "@127.0.0.1:1"},
		{"--advertise-client-urls", "http://u:" + secret + ",x@127.0.0.1:1"},
		{"--initial-cluster", "default=http://u:" + secret + "@127.0.0.1:1"},
		{"--initial-cluster", "http://u:" + secret + "@127.0.0.1:1"},
		{"--discovery-password", secret, "--discovery-token", "without-endpoints"},
	} {
		p := start(t, t.TempDir(), nil, "consensus-node", slices.Concat(base, args)...)
		require.Equal(t, 1, p.ExitCode(t), args)
		require.NotContains(t, p.Output(), secret)
	}
}
