package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	grpcproto "google.golang.org/grpc/encoding/proto"
)

// replayLists is the number of lists after a replay, of which the median counts.
const replayLists = 21

// storedFigures describe the data that a row leaves behind.
type storedFigures struct {
	// DatabaseMB is the members' mean dbSize. FileMB also counts the space by which their files have grown in advance.
	DatabaseMB float64 `json:"database_mb,omitempty"`
	FileMB     float64 `json:"file_mb,omitempty"`
	// ListMs is the median latency of a list of all keys, or of one namespace in the control plane rows.
	ListMs float64 `json:"list_ms,omitempty"`
}

func (f storedFigures) describe() (text string) {
	if f.DatabaseMB > 0 {
		text += fmt.Sprintf("  database %.1f MB", f.DatabaseMB)
	}
	if f.ListMs > 0 {
		text += fmt.Sprintf("  list %.1f ms", f.ListMs)
	}
	return text
}

// measureDatabases sets the sizes of the databases. It first reads a snapshot from each member, which makes it commit.
func (st *stage) measureDatabases(ctx context.Context) error {
	perMB := 1e6 * float64(len(st.nodes.names))
	for i, name := range st.nodes.names {
		if err := readSnapshot(ctx, pb.NewMaintenanceClient(st.admin(name))); err != nil {
			return err
		}
		status, err := st.nodes.ask(ctx, name)
		if err != nil {
			return err
		}
		file, err := os.Stat(st.databases[i])
		if err != nil {
			return err
		}
		st.stored.DatabaseMB += float64(status.GetDbSize()) / perMB
		st.stored.FileMB += float64(file.Size()) / perMB
	}
	return nil
}

// awaitCompression waits until each node has logged that it compresses, for which all must have agreed on the feature.
func (r *running) awaitCompression(ctx context.Context) error {
	return await(ctx, func() error {
		for _, name := range r.names {
			if r.compresses.of(name) == 0 {
				return fmt.Errorf("%s does not compress", name)
			}
		}
		return nil
	})
}

func allKeys() *pb.RangeRequest { return &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}} }

// measureLists checks that the keys have the wanted values, and times lists of them that it does not decode.
func (st *stage) measureLists(ctx context.Context, want map[string][]byte) error {
	listed, err := pb.NewKVClient(st.target.conn(0)).Range(ctx, allKeys())
	if err != nil {
		return err
	}
	if len(listed.GetKvs()) != len(want) {
		return fmt.Errorf("%d keys exist instead of %d", len(listed.GetKvs()), len(want))
	}
	for _, kv := range listed.GetKvs() {
		if !bytes.Equal(kv.GetValue(), want[string(kv.GetKey())]) {
			return fmt.Errorf("%q does not have its last value", kv.GetKey())
		}
	}
	took := make([]float64, replayLists)
	for n := range took {
		began, codec := time.Now(), &sizeOnly{CodecV2: encoding.GetCodecV2(grpcproto.Name)}
		if _, err := pb.NewKVClient(st.target.conn(n)).Range(ctx, allKeys(), grpc.ForceCodecV2(codec)); err != nil {
			return err
		}
		took[n] = milliseconds(time.Since(began))
	}
	st.stored.ListMs = spreadOf(took).median
	return nil
}
