package main

import (
	"context"
	"os"
	"path/filepath"
	"time"
)

// commitPoll is the polling interval for the database files. Commits are at least tens of
// milliseconds apart.
const commitPoll = time.Millisecond

// watchCommits notifies the meter of each write to a node's database file until ctx is done. All
// systems use bbolt, which writes the file only on commit, and polling the modification time costs
// the servers nothing.
func watchCommits(ctx context.Context, databases []string, m *meter) {
	ticker := time.NewTicker(commitPoll)
	defer ticker.Stop()
	changed := make([]time.Time, len(databases))
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-ticker.C:
			for i, path := range databases {
				info, err := os.Stat(path)
				if err != nil || info.ModTime().Equal(changed[i]) { // the file may be missing briefly while a node is down or defragmenting
					continue
				}
				if !changed[i].IsZero() {
					m.committed(now)
				}
				changed[i] = info.ModTime()
			}
		}
	}
}

// databases returns the paths of the nodes' database files, which are the same on all systems.
func (r *running) databases() (paths []string) {
	for _, name := range r.names {
		paths = append(paths, filepath.Join(r.data, name, "member", "snap", "db"))
	}
	return paths
}
