package audit

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	promtest "github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/services/testutil"
)

// disk accepts free bytes, and blocks while stuck is open.
type disk struct {
	mu    sync.Mutex
	data  bytes.Buffer
	free  int
	stuck chan struct{}
}

func (d *disk) Write(p []byte) (int, error) {
	<-d.stuck
	d.mu.Lock()
	defer d.mu.Unlock()
	n, _ := d.data.Write(p[:min(len(p), d.free)])
	if d.free -= n; n < len(p) {
		return n, syscall.ENOSPC
	}
	return n, nil
}

func open(t *testing.T, c Config, d *disk, errors *bytes.Buffer) *Log {
	t.Helper()
	l, err := c.Open(d, slog.New(slog.NewTextHandler(errors, nil)), prometheus.NewRegistry())
	require.NoError(t, err)
	return l
}

func TestFullDiskDropsLinesAndReportsTheGap(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		d, errors := &disk{free: 10, stuck: make(chan struct{})}, &bytes.Buffer{}
		close(d.stuck)
		l := open(t, Config{Path: "stdout"}, d, errors)
		for lease := range int64(3) {
			l.Expiry(lease, nil, 0, nil)
			time.Sleep(time.Second)
		}
		d.mu.Lock()
		d.free = 1 << 20
		d.mu.Unlock()
		l.Expiry(9, [][]byte{[]byte("k")}, 5, nil)
		require.NoError(t, l.Close())

		require.Equal(t, []string{
			`{"time":"2`,
			`{"method":"AuditLogGap","dropped":3}`,
			`{"method":"LeaseExpire","keys":[{"op":"delete","key":"k"}],"details":{"ID":"9"},"revision":5,"outcome":"ok"}`,
		}, func() (lines []string) {
			for text := range strings.Lines(d.data.String()) {
				lines = append(lines, strings.TrimSpace(timeField.ReplaceAllString(text, "")))
			}
			return lines
		}())
		require.Equal(t, 3, int(promtest.ToFloat64(l.dropped)))
		require.Equal(t, 1, strings.Count(errors.String(), "no space left"))
	})
}

func TestBlockedOutputBlocksNoCaller(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		d, errors := &disk{free: 1 << 30, stuck: make(chan struct{})}, &bytes.Buffer{}
		l := open(t, Config{Path: "stdout"}, d, errors)
		l.Expiry(0, nil, 0, nil)
		time.Sleep(time.Second) // the write of that line has begun
		const lines = queueBytesMax/textBytesMax + 1
		for range lines {
			l.Expiry(1, [][]byte{bytes.Repeat([]byte("k"), textBytesMax)}, 0, nil)
		}
		dropped := int(promtest.ToFloat64(l.dropped))
		require.Positive(t, dropped)
		require.NoError(t, l.Close())
		require.Contains(t, errors.String(), "blocked")

		close(d.stuck)
		synctest.Sleep(time.Second)
		require.Equal(t, 1+lines-dropped, strings.Count(d.data.String(), "LeaseExpire"))
	})
}

func TestRotationKeepsLinesWhole(t *testing.T) {
	dir := t.TempDir()
	l := open(t, Config{Path: filepath.Join(dir, "new", "audit.log"), SizeMB: 1}, nil, &bytes.Buffer{})
	const lines = 600
	for range lines {
		l.Expiry(1, [][]byte{bytes.Repeat([]byte("k"), textBytesMax)}, 0, nil)
		if l.mu.Lock(); len(l.queue) > 1<<19 { // file names have a resolution of a millisecond
			idle := l.idle
			l.mu.Unlock()
			<-idle
			continue
		}
		l.mu.Unlock()
	}
	require.Eventually(t, func() bool { return promtest.ToFloat64(l.written) == lines }, time.Minute, time.Millisecond)
	require.NoError(t, l.Close())
	files, err := filepath.Glob(filepath.Join(dir, "new", "audit*.log"))
	require.NoError(t, err)
	require.Len(t, files, 3)
	found := 0
	for _, file := range files {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		require.True(t, bytes.HasPrefix(text, []byte(`{"time"`)) && bytes.HasSuffix(text, []byte("}\n")), file)
		found += bytes.Count(text, []byte("\n"))
	}
	require.Equal(t, lines, found)
}

func TestUnusableOutputIsRefused(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, syscall.Mkfifo(filepath.Join(dir, "pipe"), 0o600))
	for _, c := range []Config{{Path: dir, SizeMB: 1}, {Path: filepath.Join(dir, "pipe"), SizeMB: 1}, {Path: filepath.Join(dir, "file")}} {
		_, err := c.Open(nil, slog.New(slog.DiscardHandler), prometheus.NewRegistry())
		require.ErrorContains(t, err, "cannot open --audit-log")
	}
}
