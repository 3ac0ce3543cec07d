package chart

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// keepLogs links the log of each container into /var/log/kept, because the kubelet deletes it with its pod.
func (c *cluster) keepLogs(context.Context) error {
	pods := c.node.Path("/var/log/pods")
	kept := c.node.Path("/var/log/kept")
	if err := os.MkdirAll(kept, 0o755); err != nil {
		return err
	}
	logs, err := fs.Glob(os.DirFS(pods), "*/*/*.log")
	if err != nil {
		return err
	}
	for _, log := range logs {
		err := os.Link(filepath.Join(pods, log), filepath.Join(kept, strings.ReplaceAll(log, "/", "_")))
		if err != nil && !errors.Is(err, fs.ErrExist) && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// logs returns what the release's present and former pods have printed.
func (r *release) logs(t *testing.T) string {
	t.Helper()
	must(t, r.keepLogs(r.ctx))
	return r.node.Run(t, "cat /var/log/kept/"+r.name+"_*")
}
