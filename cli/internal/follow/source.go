package follow

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/cli/internal/progress"
	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

// Source is a cluster to follow. Its methods retry until they succeed, fail for good, or their
// context ends.
type Source struct {
	Client *connect.Client
	Logger *slog.Logger
	// TempDir holds downloaded snapshots. Empty means the system's directory for temporary files.
	TempDir string

	compresses atomic.Bool
}

// Compresses reports whether the source compressed its values when a follower last read its changelog.
func (s *Source) Compresses() bool { return s.compresses.Load() }

// Head returns the source's cluster ID and revision, from a linearizable read.
func (s *Source) Head(ctx context.Context) (*pb.ResponseHeader, error) {
	request := &pb.RangeRequest{Key: []byte{0}, CountOnly: true}
	response, err := connect.Call(ctx, s.Logger, "read the source's revision", pb.NewKVClient(s.Client).Range, request)
	return response.GetHeader(), err
}

// Snapshot is a verified snapshot file, as "etcdctl snapshot save" writes it.
type Snapshot struct {
	State
	// File has no name, so closing it frees its space.
	File *os.File
	// Size is the size of the file in bytes.
	Size int64
	// Time is when the first bytes arrived. Every change in the snapshot is older.
	Time time.Time
	// Began is when the download began, with a read that brought the member up to date.
	Began time.Time
	// Etcd is set if the database is etcd's and not Holdfast's.
	Etcd bool
	// Bumped is set if a restore with a revision bump made the last compaction.
	Bumped bool
}

// Download saves a snapshot in TempDir. Unless it fails, the caller closes the snapshot's file.
// reporter may be nil.
func (s *Source) Download(ctx context.Context, reporter *progress.Reporter) (_ *Snapshot, err error) {
	file, err := host.CreateScratch(s.TempDir)
	if err != nil {
		return nil, fmt.Errorf("cannot save a snapshot: %w", err)
	}
	defer func() {
		if err != nil {
			_ = file.Close() // the contents are not needed
		}
	}()
	task := reporter.Start("downloading a snapshot", progress.Bytes, 0)
	defer task.End()
	snapshot := &Snapshot{File: file}
	var clusterID uint64
	var generation *uint64
	err = connect.Retry(ctx, s.Logger, "download a snapshot", func() error {
		snapshot.Began = time.Now()
		before, err := s.Head(ctx)
		if err != nil {
			return err
		}
		earlier, err := s.Generation(ctx)
		if err != nil {
			return err
		}
		if err := s.receive(ctx, file, snapshot, task); err != nil {
			return err
		}
		if generation, err = s.Generation(ctx); err != nil {
			return err
		} else if _, err := SameGeneration(earlier, generation); err != nil {
			return status.Error(codes.Aborted, "the endpoints answered with different generations")
		}
		after, err := s.Head(ctx)
		if clusterID = before.GetClusterId(); err == nil && after.GetClusterId() != clusterID {
			return status.Error(codes.Aborted, "the endpoints answered with different cluster IDs")
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	err = snapshot.read()
	snapshot.ClusterID, snapshot.Generation = clusterID, generation
	return snapshot, err
}

// silenceMax is how long a stream may send nothing although data is due.
const silenceMax = 30 * timing.T

// receive overwrites file with a snapshot and checks its hash, which is the stream's last message.
func (s *Source) receive(ctx context.Context, file *os.File, snapshot *Snapshot, task *progress.Task) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silence := time.AfterFunc(s.Client.Wait(silenceMax), func() { s.Client.Reset(); cancel() })
	defer silence.Stop()
	if err := file.Truncate(0); err != nil {
		return err
	}
	// A snapshot that no quorum confirms can have writes that the cluster later discards.
	stream, err := pb.NewMaintenanceClient(s.Client).Snapshot(requiringLeader(ctx), &pb.SnapshotRequest{})
	if err != nil {
		return err
	}
	sum := sha256.New()
	var last []byte
	for snapshot.Size = 0; ; {
		response, err := stream.Recv()
		switch {
		case errors.Is(err, io.EOF) && bytes.Equal(sum.Sum(nil), last):
			return nil
		case errors.Is(err, io.EOF):
			s.Client.Reset()
			return status.Error(codes.Aborted, "the snapshot does not match its SHA-256")
		case err != nil:
			return err
		case snapshot.Size == 0:
			snapshot.Time = time.Now()
		}
		silence.Reset(s.Client.Wait(silenceMax))
		_, _ = sum.Write(last) // a hash never fails
		last = response.GetBlob()
		if _, err := file.WriteAt(last, snapshot.Size); err != nil {
			return err
		}
		snapshot.Size += int64(len(last))
		task.Set(snapshot.Size, snapshot.Size+int64(response.GetRemainingBytes()))
	}
}
