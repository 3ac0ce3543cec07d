package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
)

// The catch-up row uses equally short Raft logs on all systems.
const (
	snapshotCount  = 200
	catchUpEntries = 100
	// lineTimeout is how long to wait for a process's log line.
	lineTimeout   = 2 * time.Second
	missedEntries = 1000 // minimum that the member misses; far more than any log retains
)

// shortLogs returns the flags that shorten a member's log.
func shortLogs() []string {
	return []string{
		"--snapshot-count", strconv.Itoa(snapshotCount), "--snapshot-catchup-entries", strconv.Itoa(catchUpEntries),
	}
}

// catchUp kills a follower, lets it miss more entries than the log retains, and measures from its
// restart until it has caught up. It does so once per run, because etcd retains its log for 30 s
// after sending a snapshot and the next follower would not need one.
func catchUp(ctx context.Context, st *stage) error {
	if err := pause(ctx, st.warmup); err != nil {
		return err
	}
	leader, err := st.nodes.leader(ctx, st.nodes.names)
	if err != nil {
		return err
	}
	if leader == st.away {
		return fmt.Errorf("%s, which is to be killed as a follower, has become the leader", leader)
	}
	before, err := st.nodes.ask(ctx, st.away)
	if err != nil {
		return err
	}
	if err := st.nodes.kill(ctx, st.away); err != nil {
		return err
	}
	if err := st.nodes.beyond(ctx, leader, before.GetRaftIndex(), missedEntries); err != nil {
		return err
	}
	installed := st.installed(st.away)
	if err := st.open(); err != nil {
		return err
	}
	// Programs differ in when they report readiness, so measure until the node has caught up.
	group, starting := errgroup.WithContext(ctx)
	group.Go(func() error { return st.nodes.start(starting, st.away) })
	group.Go(func() error {
		if err := st.nodes.level(starting, st.away, leader); err != nil {
			return err
		}
		return st.shut()
	})
	if err := group.Wait(); err != nil {
		return err
	}
	reading, cancel := context.WithTimeout(ctx, lineTimeout)
	defer cancel()
	return await(reading, func() error {
		if st.installed(st.away) == installed {
			return fmt.Errorf("%s is level, but not by a snapshot", st.away)
		}
		return nil
	})
}

// counter forwards log lines and counts, per process, those that contain a phrase.
type counter struct {
	to     io.Writer
	phrase string

	mu    sync.Mutex
	lines map[string]int
}

func newCounter(to io.Writer, phrase string) *counter {
	return &counter{to: to, phrase: phrase, lines: map[string]int{}}
}

// Write accepts one log line, prefixed with the process name.
func (c *counter) Write(line []byte) (int, error) {
	if name, text, ok := bytes.Cut(line, []byte(" | ")); ok && bytes.Contains(text, []byte(c.phrase)) {
		c.mu.Lock()
		c.lines[string(bytes.TrimSpace(name))]++
		c.mu.Unlock()
	}
	return c.to.Write(line)
}

func (c *counter) of(name string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lines[name]
}

// saveAll streams and discards a snapshot from each endpoint in turn. Like `etcdctl snapshot save`,
// it uses a new connection for each.
func saveAll(ctx context.Context, t *target) error {
	for _, endpoint := range t.endpoints {
		if err := save(ctx, endpoint); err != nil {
			return fmt.Errorf("snapshot from %s: %w", endpoint, err)
		}
	}
	return nil
}

func save(ctx context.Context, endpoint string) (err error) {
	t, err := connect(ctx, []string{endpoint}, 1)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, t.close()) }()
	return readSnapshot(ctx, pb.NewMaintenanceClient(t.conn(0)))
}

func readSnapshot(ctx context.Context, client pb.MaintenanceClient) error {
	stream, err := client.Snapshot(ctx, &pb.SnapshotRequest{})
	if err != nil {
		return err
	}
	for last := uint64(1); ; {
		resp, err := stream.Recv()
		switch {
		case errors.Is(err, io.EOF) && last == 0:
			return nil
		case errors.Is(err, io.EOF):
			return fmt.Errorf("it ends %d bytes too early", last)
		case err != nil:
			return err
		}
		last = resp.GetRemainingBytes()
	}
}
