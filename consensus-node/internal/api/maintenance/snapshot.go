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
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/space"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/network/grpcserver"
)

// snapshotChunkBytes is the size of the database chunk in one message, as in etcd.
const snapshotChunkBytes = 32 << 10

// While entries are being applied, the sender pauses after every pauseEveryBytes for pauseFactor times
// as long as those took, up to pauseMax. Sending at full speed would take CPU time from writes.
const (
	pauseEveryBytes = 256 << 10
	pauseFactor     = 8
	pauseMax        = 30 * time.Millisecond
)

// stallCheckInterval is how long a snapshot's client may read nothing while space is short. Pages freed during a
// snapshot cannot be reused, so one backup to a hung disk would otherwise fill the member's disk.
const stallCheckInterval = time.Minute

// Snapshot streams the database as of one transaction, followed by its SHA-256. Concurrent writes are
// neither included nor blocked. It needs the memory of one chunk, and disk space for the pages that are
// rewritten meanwhile. Holdfast's own buckets are included; etcd and etcdutl ignore them.
//
// A snapshot that no quorum confirms also has the writes in the member's log; see withLog.
//
// The database is verified while it is sent. If it is damaged, the stream fails before the SHA-256.
func (s *Service) Snapshot(ctx context.Context, call *consensusv1.Call, send backend.SendFunc) error {
	if _, err := backend.Decode[pb.SnapshotRequest](call); err != nil {
		return err
	}
	confirmed, err := s.awaitAcknowledged(ctx, call)
	if err != nil {
		return err
	}
	snapshot, err := s.backend.Store.DBSnapshot(ctx)
	if err != nil {
		return err
	}
	defer snapshot.Close()
	check := startVerification(ctx, snapshot)
	defer check.stop()
	if err := check.waitUpTo(min(verifyAheadMax, s.backend.Timeout(call)/4)); err != nil {
		return err
	}
	if confirmed {
		return s.sendSnapshot(ctx, snapshot, check, send)
	}
	return s.withLog(ctx, snapshot, send, func(whole *store.DBSnapshot) error {
		return s.sendSnapshot(ctx, whole, check, send)
	})
}

// sendSnapshot sends a snapshot, and then its SHA-256 if the verification succeeds.
func (s *Service) sendSnapshot(
	ctx context.Context, snapshot *store.DBSnapshot, check *verification, send backend.SendFunc,
) (err error) {
	s.backend.Logger.InfoContext(ctx, "sending database snapshot", "total_bytes", snapshot.Size, "index", snapshot.Index)
	w := &snapshotWriter{
		send: func(message proto.Message, revision int64) error {
			if err := check.failure(); err != nil {
				return err
			}
			return s.sendWhileSpaceLasts(snapshot.Size, func() error { return send(message, revision) })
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
		s.backend.Logger.WarnContext(ctx, "database snapshot ended: its client had stopped reading, and space is short",
			"total_bytes", snapshot.Size, "database_bytes", s.backend.Store.Size())
	}
	if err != nil {
		return err
	}
	s.backend.Logger.InfoContext(ctx, "sent database snapshot", "total_bytes", snapshot.Size, "index", snapshot.Index)
	return nil
}

// sendWhileSpaceLasts calls send, which blocks while the client is not reading. It returns send's error, or
// grpcserver.ErrStalled once space is short. The handler must then return, which unblocks send.
func (s *Service) sendWhileSpaceLasts(snapshotBytes int64, send func() error) error {
	sent := make(chan error, 1)
	go func() { sent <- send() }()
	check := time.NewTicker(stallCheckInterval)
	defer check.Stop()
	for {
		select {
		case err := <-sent:
			return err
		case <-check.C:
			if s.spaceIsShort(snapshotBytes) {
				return grpcserver.ErrStalled
			}
		}
	}
}

// spaceIsShort reports whether the database file has grown beyond the quota since it had snapshotBytes, or could not
// grow by as much again.
func (s *Service) spaceIsShort(snapshotBytes int64) bool {
	size := s.backend.Store.Size()
	growth := max(size-snapshotBytes, 0)
	overQuota := growth > 0 && s.quotaBytes >= 0 && size > s.quotaBytes
	if overQuota || size+growth > s.backend.Store.SizeMax() || errors.Is(s.backend.Raft.Fault(), space.ErrLow) {
		return true
	}
	release, err := s.claimCopy(growth)
	if err == nil {
		release()
	}
	return err != nil
}

// awaitAcknowledged waits for the revision that the client has seen, and then for all writes
// acknowledged before the call, which a follower may not have applied yet. If the second wait times out, a
// linearizable call goes to another member. Any other may get the local state, because backups matter most when a
// cluster is unhealthy. That wait takes at most half of the call's timeout, to leave time for the first message.
// It is brief if the local state will do and the member cannot catch up.
func (s *Service) awaitAcknowledged(ctx context.Context, call *consensusv1.Call) (confirmed bool, _ error) {
	view, err := s.backend.ViewFor(ctx, call, false, 0)
	if err != nil {
		return false, err
	}
	view.Release()
	wait := s.backend.Timeout(call) / 2
	if (!s.backend.CanCatchUp() || s.backend.MemberStatus().WritesStalled) && !call.GetLinearizable() {
		wait = min(wait, s.backend.Limits.CatchUpTimeout)
	}
	bounded, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	err = s.backend.Node.Readable(bounded)
	switch fault := s.backend.Raft.Fault(); {
	case err == nil:
		return true, nil
	case errors.Is(fault, space.ErrLow) && s.backend.CanCatchUp():
		return false, status.Errorf(codes.ResourceExhausted,
			"holdfast: this member's data is out of date, save the snapshot from another member: %v", fault)
	case call.GetLinearizable():
		return false, rpctypes.ErrGRPCTimeout
	}
	return false, s.allowUnconfirmed(ctx)
}

// snapshotWriter splits a database snapshot into messages.
type snapshotWriter struct {
	send    backend.SendFunc
	hash    hash.Hash
	chunk   []byte
	left    int64 // bytes not sent yet
	version string

	// applied returns the index of the last applied entry, and pause sleeps.
	applied  func() uint64
	pause    func(time.Duration) error
	unpaused int       // bytes sent since the last throttle call
	since    time.Time // when that call returned
	index    uint64    // the applied index at that call
}

var _ io.Writer = (*snapshotWriter)(nil)

// Write sends each chunk when it is full.
func (w *snapshotWriter) Write(data []byte) (int, error) {
	for remaining := data; len(remaining) > 0; {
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
	_, _ = w.hash.Write(w.chunk) // a hash never fails
	w.left -= int64(len(w.chunk))
	if w.left < 0 {
		return fmt.Errorf("database snapshot is %d bytes longer than its reported size", -w.left)
	}
	chunk := w.chunk
	w.chunk = chunk[:0] // send does not retain it
	if err := w.send(&pb.SnapshotResponse{RemainingBytes: uint64(w.left), Blob: chunk, Version: w.version}, 0); err != nil {
		return err
	}
	if w.unpaused += len(chunk); w.unpaused < pauseEveryBytes {
		return nil
	}
	return w.throttle()
}

// throttle pauses if entries were applied since its last call.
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

// appliedIndex returns the index of the last applied entry, or 0 if the node is closed.
func (s *Service) appliedIndex() uint64 {
	if state := s.backend.Node.State(); state != nil {
		return state.Index
	}
	return 0
}

// finish sends the last chunk and the hash.
func (w *snapshotWriter) finish() error {
	if len(w.chunk) > 0 {
		if err := w.flush(); err != nil {
			return err
		}
	}
	if w.left != 0 {
		return fmt.Errorf("database snapshot is %d bytes shorter than its reported size", w.left)
	}
	return w.send(&pb.SnapshotResponse{Blob: w.hash.Sum(nil), Version: w.version}, 0)
}
