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
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
)

const (
	undoRate       = 100 // puts per second
	undoClients    = 10
	undoValueBytes = 1000
	// undoPrefix is apart from the keys of the other loads.
	undoPrefix = "undo/"
	// listedChanges is the length of a page of `holdfast history`.
	listedChanges = 20
)

// commandFigures are the results of the rows that measure a command.
type commandFigures struct {
	CommandS  float64 `json:"command_s,omitempty"`
	CommandMB float64 `json:"command_mb,omitempty"`
}

func (f commandFigures) describe() string {
	if f.CommandS == 0 {
		return ""
	}
	return fmt.Sprintf("  the command took %.2f s and %.0f MB", f.CommandS, f.CommandMB)
}

func undoRows() []row {
	undo := func(name string, count int) row {
		return row{
			name: name, clients: undoClients, connections: undoClients, prepare: fillToUndo(count), load: idle, steps: besideUndo(count),
			args: []string{"--quota-backend-bytes=8589934592"}, onRequest: count >= million,
			about: fmt.Sprintf("100 puts a second, alone and then while holdfast undo reverts the deletion of %d keys of 1 kB", count),
		}
	}
	return []row{undo("undo", million/10), undo("undo-million", million), {
		name: "history-million", clients: 1, connections: backupClients, prepare: fillHistory, load: idle, steps: listHistory, oursOnly: true,
		about: "holdfast history lists the last 20 changes of a prefix in a million revisions",
	}}
}

// fillToUndo writes keys under undoPrefix, each with its own random value.
func fillToUndo(count int) func(context.Context, *target) error {
	return func(ctx context.Context, t *target) error {
		random := rand.New(rand.NewPCG(3, 0))
		for first := 0; first < count; first += txnPuts {
			txn := putsOf(first, first+txnPuts, count, nil)
			for _, op := range txn.GetSuccess() {
				put := op.GetRequestPut()
				put.Key, put.Value = append([]byte(undoPrefix), put.GetKey()...), value(random, undoValueBytes)
			}
			if _, err := pb.NewKVClient(t.conn(0)).Txn(ctx, txn); err != nil {
				return err
			}
		}
		return nil
	}
}

// besideUndo deletes undoPrefix, and measures a steady load without and with the undo of that.
func besideUndo(count int) steps {
	return func(ctx context.Context, st *stage) error {
		kv, key, end := pb.NewKVClient(st.target.conn(0)), []byte(undoPrefix), []byte(clientv3.GetPrefixRangeEnd(undoPrefix))
		deleted, err := kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: key, RangeEnd: end})
		if err != nil {
			return err
		}
		// The members take seconds to store a large deletion, which would count against the undo.
		if err := pause(ctx, idleTime+time.Duration(count)*2*idleTime/million); err != nil {
			return err
		}
		group, running := errgroup.WithContext(ctx)
		loading, stopLoad := context.WithCancel(running)
		defer stopLoad()
		group.Go(func() error { return steadyLoop(undoRate, putAnyKey)(loading, st.target, undoClients, st.meter) })
		group.Go(func() error {
			defer stopLoad()
			if err := quiet(running, st); err != nil {
				return err
			}
			return during(running, st, func(ctx context.Context, _ *target) error {
				_, err := st.runCommand(ctx, "undo", fmt.Sprint(deleted.GetHeader().GetRevision()), "--yes")
				return err
			})
		})
		if err := group.Wait(); err != nil {
			return err
		}
		restored, err := kv.Range(ctx, &pb.RangeRequest{Key: key, RangeEnd: end, CountOnly: true})
		if err == nil && restored.GetCount() != int64(count) {
			err = fmt.Errorf("the undo restored %d of %d keys", restored.GetCount(), count)
		}
		return err
	}
}

// fillHistory writes a page of changes under undoPrefix, and then a million revisions elsewhere.
func fillHistory(ctx context.Context, t *target) error {
	for range listedChanges {
		if _, err := pb.NewKVClient(t.conn(0)).Put(ctx, &pb.PutRequest{Key: []byte(undoPrefix + "old")}); err != nil {
			return err
		}
	}
	return fillOneByOne(ctx, t)
}

// listHistory lists the prefix that has the oldest changes, and the one that has all others.
func listHistory(ctx context.Context, st *stage) error {
	return during(ctx, st, func(ctx context.Context, _ *target) error {
		for _, prefix := range []string{undoPrefix, "bench/"} {
			began := time.Now()
			output, err := st.runCommand(ctx, "history", "--prefix", prefix)
			if err != nil || strings.Count(output, " "+prefix) != listedChanges {
				return errors.Join(err, fmt.Errorf("history did not list %d changes: %s", listedChanges, output))
			}
			st.meter.recordAt(st.target.endpoint(0), time.Since(began))
		}
		return nil
	})
}

// runCommand runs `holdfast ARGS` against the system, and returns its output. It keeps the highest figures.
func (st *stage) runCommand(ctx context.Context, args ...string) (string, error) {
	var output strings.Builder
	cmd := exec.CommandContext(ctx, filepath.Join(st.bin, "holdfast"), append(args, "--endpoints", strings.Join(st.target.endpoints, ","))...)
	cmd.Env, cmd.Stdout, cmd.Stderr = []string{"TMPDIR=" + os.TempDir()}, &output, &output
	took, megabytes, err := runMeasured(cmd)
	if err != nil {
		return "", fmt.Errorf("holdfast %s: %w: %s", args[0], err, &output)
	}
	st.command = commandFigures{max(st.command.CommandS, took.Seconds()), max(st.command.CommandMB, megabytes)}
	return output.String(), nil
}
