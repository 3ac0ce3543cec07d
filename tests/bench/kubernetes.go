package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// kubernetesRow returns the row in which the system is the storage of a real control plane.
func kubernetesRow() row {
	return row{
		name: "kubernetes", about: "the real control plane of make recording, through relays that count the bytes between the servers; " +
			"runs only if -row names it",
		clients: 1, connections: 1, load: idle, steps: rollOut, threeOnly: true, onRequest: true, relayed: true,
	}
}

// rollOut runs the recorder on the system. Each revision counts as an operation, and the whole run is the latency.
func rollOut(ctx context.Context, st *stage) error {
	if err := st.open(); err != nil {
		return err
	}
	storage := "http://" + strings.Join(st.target.endpoints, ",http://")
	recorder := exec.CommandContext(ctx, filepath.Join(st.bin, "record"), "-bin", st.bin, "-storage", storage, "-out", "")
	recorder.Cancel = func() error { return recorder.Process.Signal(os.Interrupt) } // it ends the processes that it has started
	began := time.Now()
	if output, err := recorder.CombinedOutput(); err != nil {
		return fmt.Errorf("the recorder, which make recording builds: %w\n%s", err, output)
	}
	st.meter.record(time.Since(began))
	last, err := pb.NewKVClient(st.target.conn(0)).Range(ctx, &pb.RangeRequest{Key: keyAt(0)})
	if err != nil {
		return err
	}
	for range last.GetHeader().GetRevision() - 2 { // revision 1 is the empty store
		st.meter.count(&st.meter.reads)
	}
	return errors.Join(st.shut(), st.measureDatabases(ctx))
}
