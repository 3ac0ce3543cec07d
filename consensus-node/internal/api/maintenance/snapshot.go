package maintenance

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/space"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/clock"
	"github.com/holdfastdb/holdfast/services/grpcserver"
)

// snapshotChunkBytes is how much of the database goes into one message, as in etcd.
const snapshotChunkBytes = 32 << 10

// While entries come the sender rests after each pauseEveryBytes for pauseFactor as long as these took, but no longer than pauseMax: reading,
// hashing and sending at full speed would take the processor from those entries.
const (
	pauseEveryBytes = 256 << 10
	pauseFactor     = 8
	pauseMax        = 30 * time.Millisecond
)

// snapshotStallMax is how long the client of a snapshot may take nothing. The pages that are freed while it is sent cannot be used again: one
// backup to a disk that hangs would fill the quota.
const snapshotStallMax = time.Minute

// Snapshot streams the database as of one transaction, and then its SHA-256. What is written meanwhile is not in it and
// does not wait for it. It needs the memory of one chunk, and the disk space of what is rewritten while it lasts. What is
// Holdfast's own stays in: etcd and etcdutl pass over buckets that they do not know.
//
// The database is verified while it is sent. If it is damaged the stream ends with an error before the SHA-256.
func (s *Service) Snapshot(ctx context.Context, call *consensusv1.Call, send backend.SendFunc) error {
	if _, err := backend.Decode[pb.SnapshotRequest](call); err != nil {
		return err
	}
	if err := s.awaitAcknowledged(ctx, call); err != nil {
		return err
	}
	snapshot, err := s.backend.Store.Image(ctx)
	if err != nil {
		return err
	}
	defer snapshot.Close()
	check := startVerification(ctx, snapshot)
	defer check.stop()
	if err := check.waitUpTo(min(verifyAheadMax, s.backend.Timeout(call)/4)); err != nil {
		return err
	}
	s.backend.Logger.InfoContext(ctx, "sending database snapshot", "total_bytes", snapshot.Size, "index", snapshot.Index)
	w := &snapshotWriter{
		send: func(message proto.Message, revision int64) error {
			if err := check.failure(); err != nil {
				return err
			}
			return grpcserver.SendWithin(snapshotStallMax, func() error { return send(message, revision) })
		},
		hash: sha256.New(), left: snapshot.Size, version: snapshot.StorageVersion,
		applied: s.appliedIndex, index: s.appliedIndex(), pause: func(d time.Duration) error { return clock.Pause(ctx, d) }, since: time.Now(),
	}
	if _, err = snapshot.WriteTo(w); err == nil {
		err = check.wait()
	}
	if err == nil {
		err = w.finish()
	}
	if errors.Is(err, grpcserver.ErrStalled) {
		s.backend.Logger.WarnContext(ctx, "database snapshot ended: its client had stopped reading",
			"total_bytes", snapshot.Size, "waited", snapshotStallMax.String())
	}
	if err != nil {
		return err
	}
	s.backend.Logger.InfoContext(ctx, "sent database snapshot", "total_bytes", snapshot.Size, "index", snapshot.Index)
	return nil
}

// awaitAcknowledged waits until this member has what the caller has seen, and all that was acknowledged before the call: the leader answers a write
// before the others hear of the commit. If that takes too long, there is what there is: backups are wanted most when a cluster is in trouble. Half
// of the caller's patience is left to the first message, and more where nobody leads.
func (s *Service) awaitAcknowledged(ctx context.Context, call *consensusv1.Call) error {
	view, err := s.backend.ViewFor(ctx, call, false, 0)
	if err != nil {
		return err
	}
	view.Release()
	wait := s.backend.Timeout(call) / 2
	if s.backend.Raft.Status().Leader == 0 {
		wait = min(wait, s.backend.Limits.CatchUpTimeout)
	}
	bounded, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	if view, err = s.backend.Node.Linearize(bounded); err == nil {
		view.Release()
	} else if fault := s.backend.Raft.Fault(); errors.Is(fault, space.ErrLow) && s.backend.Raft.Status().Leader != 0 {
		return status.Errorf(codes.ResourceExhausted, "holdfast: this member's data is out of date, save the snapshot from another member: %v", fault)
	}
	return nil
}

// snapshotWriter cuts the image into messages.
type snapshotWriter struct {
	send    backend.SendFunc
	hash    hash.Hash
	chunk   []byte
	left    int64 // of the image, not sent yet
	version string

	// applied is the index of the last applied entry, pause waits.
	applied  func() uint64
	pause    func(time.Duration) error
	unpaused int       // bytes since the last rest
	since    time.Time // that it was over
	index    uint64    // then
}

var _ io.Writer = (*snapshotWriter)(nil)

// Write sends whole chunks as they fill.
func (w *snapshotWriter) Write(data []byte) (int, error) {
	for remaining := data; len(remaining) > 0; {
		if w.chunk == nil { // the last one belongs to its reader
			w.chunk = make([]byte, 0, snapshotChunkBytes)
		}
		n := min(len(remaining), snapshotChunkBytes-len(w.chunk))
		w.chunk, remaining = append(w.chunk, remaining[:n]...), remaining[n:]
		if len(w.chunk) == snapshotChunkBytes {
			if err := w.flush(); err != nil {
				return 0, err
			}
		}
	}
	return len(data), nil
}

func (w *snapshotWriter) flush() error {
	_, _ = w.hash.Write(w.chunk) // it cannot fail
	w.left -= int64(len(w.chunk))
	if w.left < 0 {
		return fmt.Errorf("the image of the database is %d bytes longer than it said", -w.left)
	}
	chunk := w.chunk
	w.chunk = nil
	if err := w.send(&pb.SnapshotResponse{RemainingBytes: uint64(w.left), Blob: chunk, Version: w.version}, 0); err != nil {
		return err
	}
	if w.unpaused += len(chunk); w.unpaused < pauseEveryBytes {
		return nil
	}
	return w.throttle()
}

// rest makes way for entries, if some have come since the last rest.
func (w *snapshotWriter) throttle() error {
	index := w.applied()
	if index != w.index {
		if err := w.pause(min(pauseFactor*time.Since(w.since), pauseMax)); err != nil {
			return err
		}
	}
	w.unpaused, w.index, w.since = 0, index, time.Now()
	return nil
}

// appliedIndex is that of the last entry that is applied here, 0 when the node is closed.
func (s *Service) appliedIndex() uint64 {
	view, err := s.backend.Node.Current()
	if err != nil {
		return 0
	}
	defer view.Release()
	return view.Index
}

// finish sends the rest and the hash.
func (w *snapshotWriter) finish() error {
	if len(w.chunk) > 0 {
		if err := w.flush(); err != nil {
			return err
		}
	}
	if w.left != 0 {
		return fmt.Errorf("the image of the database is %d bytes shorter than it said", w.left)
	}
	return w.send(&pb.SnapshotResponse{Blob: w.hash.Sum(nil), Version: w.version}, 0)
}
