package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
)

const (
	backupRate    = 1000 // puts per second
	backupClients = 20
	// The restore row replays restoreShort and then restoreLong revisions.
	restoreShort = 100_000
	restoreLong  = 500_000
)

// backupFigures are the results that only the backup rows have.
type backupFigures struct {
	// LagMs is the longest time from a put's acknowledgement until the bucket had it.
	LagMs float64 `json:"lag_ms,omitempty"`
	// RestoredPerS and RestoreMB are the revisions per second and the peak memory of a whole restore
	// command. RestoreShortMB is the memory for a fifth of the revisions.
	RestoredPerS   float64 `json:"restored_per_s,omitempty"`
	RestoreMB      float64 `json:"restore_mb,omitempty"`
	RestoreShortMB float64 `json:"restore_short_mb,omitempty"`
}

func (f backupFigures) describe() string {
	switch {
	case f.LagMs > 0:
		return fmt.Sprintf("  backup lag %.0f ms", f.LagMs)
	case f.RestoredPerS > 0:
		return fmt.Sprintf("  restored %.0f revisions/s with %.0f MB (a fifth of them: %.0f MB)", f.RestoredPerS, f.RestoreMB, f.RestoreShortMB)
	}
	return ""
}

func backupRows() []row {
	return []row{
		{
			name: "backup", clients: backupClients, connections: backupClients, prepare: fill, load: idle, steps: besideBackup, oursOnly: true,
			about: "1,000 puts a second, alone and then with a backup to S3 on loopback; " +
				"lag_ms is the longest time from a put's acknowledgement until the bucket has it",
		},
		{
			name: "backup-restore", clients: 1, connections: backupClients, load: idle, steps: restoreBackup, oursOnly: true,
			about: "500,000 puts with a backup, and then its restore to a file at 100,000 and at 500,000 revisions",
		},
	}
}

// besideBackup measures a steady load without and with a backup.
func besideBackup(ctx context.Context, st *stage) error {
	store, err := newBackupStore()
	if err != nil {
		return err
	}
	defer store.close()
	group, ctx := errgroup.WithContext(ctx)
	loading, stopLoad := context.WithCancel(ctx)
	defer stopLoad()
	group.Go(func() error {
		return steadyLoop(backupRate, store.timedPut)(loading, st.target, backupClients, st.meter)
	})
	group.Go(func() error {
		defer stopLoad()
		if err := quiet(ctx, st); err != nil {
			return err
		}
		return store.whileBackedUp(ctx, st, nil, func() error {
			if err := st.warmUp(ctx); err != nil {
				return err
			}
			return st.measureFor(ctx, 0)
		})
	})
	err = group.Wait()
	st.backup.LagMs = milliseconds(store.longestLag(st.spans))
	return err
}

// restoreBackup backs up many revisions and restores them.
func restoreBackup(ctx context.Context, st *stage) error {
	store, err := newBackupStore()
	if err != nil {
		return err
	}
	defer store.close()
	// At full speed, this interval gives segments about the size that the default gives at 1,000 puts a second.
	err = store.whileBackedUp(ctx, st, []string{"--flush-interval=20ms"}, func() error {
		return during(ctx, st, func(ctx context.Context, t *target) error { return putMany(ctx, t, st.meter, restoreLong) })
	})
	if err != nil {
		return err
	}
	if _, st.backup.RestoreShortMB, err = store.restore(ctx, st, restoreShort); err != nil {
		return err
	}
	st.backup.RestoredPerS, st.backup.RestoreMB, err = store.restore(ctx, st, restoreLong)
	return err
}

// putMany makes at least count puts, as fast as possible.
func putMany(ctx context.Context, t *target, m *meter, count int64) error {
	const clients = 200
	loading, stop := context.WithCancel(ctx)
	defer stop()
	var done atomic.Int64
	return errors.Join(closedLoop(func(conn *grpc.ClientConn, random *rand.Rand) call {
		return func(ctx context.Context) error {
			err := putAnyKey(conn, random)(ctx) // a new value each time, which does not compress
			if done.Add(1) >= count {
				stop()
			}
			return err
		}
	})(loading, t, clients, m), ctx.Err())
}

// whileBackedUp starts a backup, runs work once it has stored its snapshot, and stops it once it has
// stored every write made until then.
func (s *backupStore) whileBackedUp(ctx context.Context, st *stage, flags []string, work func() error) error {
	running, stop := context.WithCancel(ctx)
	cmd, output := s.command(running, st, append([]string{"run", "--to", s.url, "--endpoints", strings.Join(st.target.endpoints, ",")}, flags...)...)
	defer stop()
	if err := cmd.Start(); err != nil {
		return err
	}
	err := await(ctx, s.hasSnapshot)
	if err == nil {
		err = work()
	}
	if err == nil {
		var now *pb.RangeResponse
		if now, err = pb.NewKVClient(st.target.conn(0)).Range(ctx, &pb.RangeRequest{Key: keyAt(0), CountOnly: true}); err == nil {
			err = await(ctx, func() error { return s.hasRevision(now.GetHeader().GetRevision()) })
		}
	}
	stop()
	if _ = cmd.Wait(); err != nil { // the backup ends only by that signal
		return fmt.Errorf("%w; backup run: %s", err, output)
	}
	return nil
}

// restore restores the given number of revisions, and returns the rate and the peak memory in MB.
func (s *backupStore) restore(ctx context.Context, st *stage, revisions int) (perSecond, megabytes float64, _ error) {
	dir, err := os.MkdirTemp("", "holdfast-bench-restore-")
	if err != nil {
		return 0, 0, err
	}
	defer os.RemoveAll(dir)
	cmd, output := s.command(ctx, st, "restore", "--from", s.url, "--output", filepath.Join(dir, "db"), fmt.Sprint("--revision=", 1+revisions))
	took, megabytes, err := runMeasured(cmd)
	if err != nil || !strings.Contains(output.String(), fmt.Sprintf(" %d revisions replayed", revisions)) {
		return 0, 0, errors.Join(err, fmt.Errorf("backup restore did not replay %d revisions: %s", revisions, output))
	}
	return float64(revisions) / took.Seconds(), megabytes, nil
}

// runMeasured runs a command, and returns its duration and its peak memory in MB.
func runMeasured(cmd *exec.Cmd) (took time.Duration, megabytes float64, _ error) {
	began := time.Now()
	if err := cmd.Start(); err != nil {
		return 0, 0, err
	}
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	// The peak that wait4 reports would include this process's memory, from before the exec.
	for ticker := time.Tick(10 * time.Millisecond); ; {
		select {
		case <-ticker:
			if now, err := usageOf(cmd.Process.Pid); err == nil {
				megabytes = max(megabytes, float64(now.peakBytes)/1e6)
			}
		case err := <-exited:
			return time.Since(began), megabytes, err
		}
	}
}
