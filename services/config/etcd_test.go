package config_test

import (
	"log/slog"
	"testing"
	"time"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/config"
)

func parseFile(t *testing.T, text string) (*settings, config.Outcome) {
	t.Helper()
	v, out, err := parse([]string{"--config-file=c.yml"}, nil, map[string]string{"c.yml": text})
	require.NoError(t, err, text)
	return v, out
}

func TestUnusedSettingsAreNoted(t *testing.T) {
	_, out, err := parse([]string{
		"--logger=ZAP", "--raft-read-timeout=5000ms", "--initial-election-tick-advance", "--socket-reuse-address", "--proxy=off", "--cert-file=",
		"--max-wals", "7", "--enable-v2", "--data-dir=d",
	}, []string{"ETCD_PROXY_FAILURE_WAIT=5000"}, nil)
	require.NoError(t, err)
	require.Empty(t, out.Given)
	require.Equal(t, []string{
		"environment variable ETCD_PROXY_FAILURE_WAIT is ignored: there is no v2 proxy",
		"--max-wals is ignored: log segments are released as soon as the log is truncated; see --snapshot-count",
		"--enable-v2 is ignored: like etcd 3.6 and later, Holdfast has no v2 store or API",
		"--data-dir is ignored: it configures another Holdfast program, not holdfast",
	}, out.Warnings)

	_, out = parseFile(t, "enable-v2: false\ndebug: false\nproxy: off\n")
	require.Len(t, out.Warnings, 2)
	require.Contains(t, out.Warnings[0], "key debug in c.yml is ignored")
	require.Contains(t, out.Warnings[1], "key enable-v2 in c.yml is ignored")
}

func TestEmptyFileIsNoted(t *testing.T) {
	_, out := parseFile(t, "# nothing\n")
	require.Equal(t, []string{"the configuration file c.yml is empty, so every setting has its default"}, out.Warnings)
}

func TestExperimentalNames(t *testing.T) {
	parse := func(src config.Source) (interval time.Duration, gates string, warnings []string) {
		set, g := config.NewSet("test"), config.NewFeatureGates("InitialCorruptCheck", "CompactHashCheck")
		set.Group("Features", func(f *pflag.FlagSet) {
			f.DurationVar(&interval, "watch-progress-notify-interval", 0, "")
			f.Var(g, "feature-gates", "")
		})
		out, err := set.Parse(src)
		require.NoError(t, err)
		return interval, g.String(), out.Warnings
	}
	for _, src := range []config.Source{
		{Args: []string{"--experimental-initial-corrupt-check", "--experimental-watch-progress-notify-interval", "5s"}},
		{Env: []string{"ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK=true", "ETCD_EXPERIMENTAL_WATCH_PROGRESS_NOTIFY_INTERVAL=5s"}},
		fileSource("experimental-initial-corrupt-check: yes\nexperimental-watch-progress-notify-interval: 5000000000"),
	} {
		interval, gates, warnings := parse(src)
		require.Equal(t, 5*time.Second, interval)
		require.Equal(t, "InitialCorruptCheck=true", gates)
		require.Len(t, warnings, 2)
		require.Contains(t, warnings[0], "is deprecated: use --feature-gates=InitialCorruptCheck=true")
		require.Contains(t, warnings[1], "is deprecated: use --watch-progress-notify-interval")
	}

	interval, gates, warnings := parse(config.Source{Args: []string{
		"--feature-gates=InitialCorruptCheck=false,StopGRPCServiceOnDefrag=true", "--watch-progress-notify-interval=1s",
		"--experimental-initial-corrupt-check", "--experimental-compact-hash-check-enabled", "--experimental-watch-progress-notify-interval=5s",
	}})
	require.Equal(t, time.Second, interval, "the current name takes precedence")
	require.Equal(t, "CompactHashCheck=true", gates)
	require.Contains(t, warnings, "feature gate StopGRPCServiceOnDefrag=true is ignored: a member keeps serving while it defragments")
}

func TestYAMLKeepsStrings(t *testing.T) {
	for _, text := range []string{"no", "on", "True", "3.10", "007", "0x10", "1e3", "1_000", "2024-01-02", "12:30", ".inf"} {
		v, _ := parseFile(t, "name: "+text)
		require.Equal(t, text, v.name)
	}
}

func TestYAMLSpellings(t *testing.T) {
	v, out := parseFile(t, "\ufeff---\r\n"+`
Log-Level: WARN
metrics: Extensive
pre-vote: No
name: &name m1
nats-url: *name
<<: {heartbeat-interval: "250"}
quota-backend-bytes: 8.589934592e+09
grpc-keepalive-min-time: 3e+09
listen-client-urls:
  - http://127.0.0.1:1
  - http://127.0.0.1:2
---
`)
	require.Empty(t, out.Warnings)
	require.Equal(t, slog.LevelWarn, v.level.Level())
	require.Equal(t, "extensive", v.metrics.String())
	require.False(t, v.preVote)
	require.Equal(t, "m1", v.natsURL)
	require.EqualValues(t, 250, v.heartbeatMs)
	require.EqualValues(t, 8<<30, v.quota)
	require.Equal(t, 3*time.Second, v.minTime)
	require.Len(t, v.clients.List(), 2)
}

func TestEveryProblemOfAFileIsReported(t *testing.T) {
	_, _, err := parse([]string{"--config-file=c.yml"}, nil, map[string]string{"c.yml": `
label: a
name: [a]
metrics: all
metrics: basic
quota-backend-bytes: 1.5
socket-options: {reuse: true}
`})
	for _, part := range []string{"unknown key label", "key name in", `"all"`, "on lines 4 and 5", `"1.5"`, "the keys are reuse-address, reuse-port"} {
		require.ErrorContains(t, err, part)
	}
}
