package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

// featureKeys is the number of keys in the rows that read a whole database.
const featureKeys = 100_000

// featureRows returns a row with one client and one member for each of the less frequent calls and commands whose CPU
// time is, or has been, above etcd's.
func featureRows() []row {
	const (
		large     = ", with 100,000 keys"
		ofCommand = "; CPU time and memory are the command's"
	)
	all := []row{
		{
			name: "range-sorted", about: "lists sorted by value" + large,
			prepare: fillDistinct, load: closedLoop(rangeByValue), steps: whole,
		},
		{
			name: "snapshot-stream", about: "snapshots" + large,
			prepare: fillDistinct, load: closedLoop(streamSnapshot), steps: whole,
		},
		{name: "hashkv", about: "HashKV of an empty database", load: closedLoop(hashKV)},
		{
			name: "defragment", about: "defragmentations of an empty database, of which the split system skips most",
			load: closedLoop(defragment),
		},
		{name: "lease-list", about: "lists of the leases, of which there are none", load: closedLoop(listLeases)},
		{name: "http-metrics", about: "GET /metrics with gzip", load: closedLoop(getPage("/metrics"))},
		{name: "http-health", about: "GET /health", load: closedLoop(getPage("/health"))},
		{name: "http-readyz", about: "GET /readyz", load: closedLoop(getPage("/readyz"))},
		{name: "http-livez", about: "GET /livez", load: closedLoop(getPage("/livez"))},
		{name: "ctl-get", about: "holdfast ctl get, or etcdctl get" + ofCommand, load: idle, steps: ctlGets},
		{
			name: "snapshot-restore", about: "holdfast snapshot restore, or etcdutl's" + large + ofCommand,
			prepare: fillDistinct, load: idle, steps: withSnapshot(restores),
		},
		{
			name: "snapshot-status", about: "holdfast snapshot status, or etcdutl's, of an empty database" + ofCommand,
			load: idle, steps: withSnapshot(statuses),
		},
		{
			name: "snapshot-save", about: "ctl snapshot save of an empty database" + ofCommand,
			load: idle, steps: withSnapshot(saves),
		},
	}
	for i := range all {
		r := &all[i]
		r.name, r.about, r.nodes, r.clients, r.connections = r.name+oneNode, r.about+"; one node", 1, 1, 1
	}
	return all
}

// fillDistinct writes featureKeys keys, each with its own random value.
func fillDistinct(ctx context.Context, t *target) error {
	random := rand.New(rand.NewPCG(4, 0))
	for first := 0; first < featureKeys; first += txnPuts {
		txn := putsOf(first, min(first+txnPuts, featureKeys), featureKeys, nil)
		for _, op := range txn.GetSuccess() {
			op.GetRequestPut().Value = value(random, valueBytes)
		}
		if _, err := pb.NewKVClient(t.conn(0)).Txn(ctx, txn); err != nil {
			return err
		}
	}
	return nil
}

func rangeByValue(conn *grpc.ClientConn, _ *rand.Rand) call {
	return unary(pb.NewKVClient(conn).Range, &pb.RangeRequest{
		Key: []byte{0}, RangeEnd: []byte{0}, SortTarget: pb.RangeRequest_VALUE, SortOrder: pb.RangeRequest_ASCEND,
	})
}

func hashKV(conn *grpc.ClientConn, _ *rand.Rand) call {
	return unary(pb.NewMaintenanceClient(conn).HashKV, &pb.HashKVRequest{})
}

func defragment(conn *grpc.ClientConn, _ *rand.Rand) call {
	return unary(pb.NewMaintenanceClient(conn).Defragment, &pb.DefragmentRequest{})
}

func listLeases(conn *grpc.ClientConn, _ *rand.Rand) call {
	return unary(pb.NewLeaseClient(conn).LeaseLeases, &pb.LeaseLeasesRequest{})
}

// unary returns a call that sends the same request each time.
func unary[In, Out any](method func(context.Context, In, ...grpc.CallOption) (Out, error), request In) call {
	return func(ctx context.Context) error {
		_, err := method(ctx, request)
		return err
	}
}

func streamSnapshot(conn *grpc.ClientConn, _ *rand.Rand) call {
	return func(ctx context.Context) error { return readSnapshot(ctx, pb.NewMaintenanceClient(conn)) }
}

// getPage returns the calls that request a path from the endpoint of a connection.
func getPage(path string) func(*grpc.ClientConn, *rand.Rand) call {
	return func(conn *grpc.ClientConn, _ *rand.Rand) call {
		url := "http://" + strings.TrimPrefix(conn.Target(), "passthrough:///") + path
		client := &http.Client{Transport: &http.Transport{}}
		return func(ctx context.Context) error {
			request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, http.NoBody)
			if err != nil {
				return err
			}
			response, err := client.Do(request)
			if err != nil {
				return err
			}
			defer response.Body.Close()
			if response.StatusCode != http.StatusOK {
				return fmt.Errorf("%s: %s", path, response.Status)
			}
			_, err = io.Copy(io.Discard, response.Body)
			return err
		}
	}
}

// ctl returns the system's command line for a command of etcdctl.
func (st *stage) ctl(args ...string) []string {
	program := []string{"holdfast", "ctl"}
	if st.system == etcd {
		program = []string{"etcdctl"}
	}
	return slices.Concat(program, []string{"--endpoints", st.target.endpoints[0]}, args)
}

func ctlGets(ctx context.Context, st *stage) error {
	return st.repeatCommand(ctx, st.ctl("get", "key"), func() error { return nil })
}

// utl returns the system's command line for a command of etcdutl.
func (st *stage) utl(args ...string) []string {
	program := "holdfast"
	if st.system == etcd {
		program = "etcdutl"
	}
	return append([]string{program}, args...)
}

// withSnapshot returns steps that save a snapshot, and then repeat a command. line returns that command, which may
// create output.
func withSnapshot(line func(st *stage, snapshot, output string) []string) steps {
	return func(ctx context.Context, st *stage) (err error) {
		dir, err := os.MkdirTemp(st.data, "snapshot")
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
		snapshot, output := filepath.Join(dir, "snapshot.db"), filepath.Join(dir, "output")
		if _, err := st.runOnce(ctx, st.ctl("snapshot", "save", snapshot)); err != nil {
			return err
		}
		return st.repeatCommand(ctx, line(st, snapshot, output), func() error { return os.RemoveAll(output) })
	}
}

func restores(st *stage, snapshot, output string) []string {
	return st.utl("snapshot", "restore", snapshot, "--data-dir", output)
}

func statuses(st *stage, snapshot, _ string) []string { return st.utl("snapshot", "status", snapshot) }

func saves(st *stage, _, output string) []string { return st.ctl("snapshot", "save", output) }

// repeatCommand runs a command line and then cleanUp for -seconds. It reports the command's usage as the servers'.
func (st *stage) repeatCommand(ctx context.Context, line []string, cleanUp func() error) error {
	if err := st.open(); err != nil {
		return err
	}
	var total usage
	for first := time.Now(); time.Since(first) < st.measured; {
		used, err := st.runOnce(ctx, line)
		if err := errors.Join(err, cleanUp()); err != nil {
			return err
		}
		total.cpuSeconds, total.peakBytes = total.cpuSeconds+used.cpuSeconds, max(total.peakBytes, used.peakBytes)
	}
	err := st.shut()
	st.spans[0].before.servers, st.spans[0].after.servers = usage{}, total
	return err
}

// runOnce runs a command line whose program is in the directory of -bin, and records it as an operation.
func (st *stage) runOnce(ctx context.Context, line []string) (usage, error) {
	var output strings.Builder
	cmd := exec.CommandContext(ctx, filepath.Join(st.bin, line[0]), line[1:]...)
	cmd.Env, cmd.Stdout, cmd.Stderr = []string{"TMPDIR=" + os.TempDir()}, &output, &output
	took, megabytes, err := runMeasured(cmd)
	if err != nil {
		return usage{}, fmt.Errorf("%s: %w: %s", strings.Join(line, " "), err, &output)
	}
	st.meter.record(took)
	cpu := cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	return usage{cpuSeconds: cpu.Seconds(), peakBytes: int64(megabytes * 1e6)}, nil
}
