package transport

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"math"
	"os"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
)

type snapshotStream = grpc.ClientStreamingServer[peerv1.SnapshotChunk, peerv1.SnapshotReply]

// Snapshot implements peerv1.PeerServer. It replies after the snapshot is installed or refused. An
// incomplete snapshot fails with an error status and leaves no file behind.
func (s *Server) Snapshot(stream snapshotStream) (err error) {
	chunks := receiveChunks(stream)
	first, err := s.nextChunk(stream.Context(), chunks)
	if err != nil {
		return err
	}
	if err := s.accept(stream.Context(), first.GetHello()); err != nil {
		return err
	}
	from := first.GetHello().GetFrom()
	done := s.cfg.Metrics.receives.begin(from)
	defer func() {
		if done(err); err != nil {
			s.cfg.Metrics.receivedFailed.WithLabelValues(label(from)).Inc()
		}
	}()
	m, err := s.decode(&from, first.GetMessage())
	if err != nil {
		return err
	}
	if m.GetType() != raftpb.MsgSnap || m.GetSnapshot().GetMetadata().GetIndex() == 0 {
		return status.Error(codes.InvalidArgument, "the first chunk has no snapshot message")
	}
	ctx, received, release, err := s.reception.claim(stream.Context(), m.GetTerm())
	if err != nil {
		return err
	}
	defer release()
	// This follows reception.claim, so that a superseded snapshot has released its disk space.
	giveBack, err := s.cfg.ClaimCopy(int64(min(first.GetSize(), math.MaxInt64/2)))
	if err != nil {
		return status.Error(codes.ResourceExhausted, err.Error())
	}
	defer giveBack()
	began := time.Now()
	path, err := s.receive(ctx, m.GetSnapshot().GetMetadata().GetIndex(), first, chunks)
	if err != nil {
		return err
	}
	s.cfg.Metrics.snapshotSaved.Observe(time.Since(began).Seconds())
	received()
	return stream.SendAndClose(s.install(stream.Context(), m, path))
}

// install passes the snapshot to the node and removes the file if the node refuses it.
func (s *Server) install(ctx context.Context, m *raftpb.Message, path string) *peerv1.SnapshotReply {
	err := s.node.ReceiveSnapshot(ctx, m, path)
	if err == nil {
		return &peerv1.SnapshotReply{Installed: true}
	}
	if errors.Is(err, raftnode.ErrSnapshotRefused) {
		if !errors.Is(err, raftnode.ErrSnapshotIgnored) && !errors.Is(err, raftnode.ErrSnapshotBusy) {
			s.cfg.Logger.Warn("snapshot refused", "member", label(m.GetFrom()), "error", err)
		}
		if rerr := os.Remove(path); rerr != nil {
			s.cfg.Logger.Warn("failed to remove a refused snapshot", "file", path, "error", rerr)
		}
	}
	return &peerv1.SnapshotReply{Reason: err.Error()}
}

// chunkOrError is the result of one Recv.
type chunkOrError struct {
	chunk *peerv1.SnapshotChunk
	err   error
}

// receiveChunks reads the stream in a separate goroutine, so that the handler can abandon a blocked
// Recv. The goroutine exits when the handler returns.
func receiveChunks(stream snapshotStream) <-chan chunkOrError {
	out := make(chan chunkOrError)
	go func() {
		defer close(out)
		for {
			c, err := stream.Recv()
			select {
			case out <- chunkOrError{c, err}:
			case <-stream.Context().Done():
				return
			}
			if err != nil {
				return
			}
		}
	}()
	return out
}

// nextChunk waits for the next chunk. It fails if the stream stalls or ctx is done.
func (s *Server) nextChunk(ctx context.Context, chunks <-chan chunkOrError) (*peerv1.SnapshotChunk, error) {
	// Allow the time that one chunk needs at the lowest supported bandwidth.
	late := time.NewTimer(chunkBytes / progressBytesMin * s.cfg.StallTimeout)
	defer late.Stop()
	select {
	case c, ok := <-chunks:
		if !ok {
			return nil, status.Error(codes.Canceled, "the sender disconnected")
		}
		return c.chunk, c.err
	case <-ctx.Done():
		return nil, errSuperseded // or the stream has ended and the error is discarded
	case <-late.C:
		return nil, status.Error(codes.DeadlineExceeded, "the snapshot stalled")
	}
}

// receive durably writes the snapshot to a file next to the database, named after its index, and
// returns the path.
func (s *Server) receive(ctx context.Context, index uint64, first *peerv1.SnapshotChunk, chunks <-chan chunkOrError) (path string, err error) {
	f, err := os.CreateTemp(s.cfg.Dir, raftnode.PartialPattern)
	if err != nil {
		return "", fmt.Errorf("receive a snapshot: %w", err)
	}
	name := f.Name()
	defer func() {
		if err != nil {
			err = errors.Join(err, os.Remove(name))
		}
	}()
	dbSnapshot := &snapshotFile{
		file: f, size: first.GetSize(), sum: sha256.New(), codec: chosenEncoding(ctx),
		bytes: s.cfg.Metrics.receivedBytes.WithLabelValues(label(first.GetHello().GetFrom())),
	}
	err = s.copyChunks(ctx, dbSnapshot, first, chunks)
	if err == nil {
		began := time.Now()
		err = f.Sync()
		s.cfg.Metrics.snapshotSynced.Observe(time.Since(began).Seconds())
	}
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	if err != nil {
		return "", err
	}
	path = raftnode.IncomingSnapshot(s.cfg.Dir, index)
	if err := os.Rename(name, path); err != nil {
		return "", err
	}
	name = path
	return path, s.cfg.syncDir(s.cfg.Dir)
}

func (s *Server) copyChunks(ctx context.Context, dbSnapshot *snapshotFile, c *peerv1.SnapshotChunk, chunks <-chan chunkOrError) (err error) {
	for {
		last, err := dbSnapshot.add(c)
		if last || err != nil {
			return err
		}
		if c, err = s.nextChunk(ctx, chunks); err != nil {
			return fmt.Errorf("after %d of %d bytes: %w", dbSnapshot.written, dbSnapshot.size, err)
		}
	}
}

// syncEveryBytes is the interval between syncs of an incoming snapshot. A single sync of a whole
// database would delay all other syncs on the disk for seconds.
const syncEveryBytes = 8 << 20

// snapshotFile verifies a snapshot while writing it.
type snapshotFile struct {
	file          *os.File
	size, written uint64
	unsynced      int
	crc           uint32
	sum           hash.Hash
	codec         *chunkCodec
	bytes         prometheus.Counter // received
}

// add writes one chunk and reports whether it was the last.
func (f *snapshotFile) add(c *peerv1.SnapshotChunk) (last bool, err error) {
	f.bytes.Add(float64(len(c.GetData())))
	f.sum.Write(c.GetData())
	if c.Data, err = f.codec.decode(c.GetData()); err != nil {
		return false, err
	}
	f.crc = crc32.Update(f.crc, castagnoli, c.GetData())
	f.written += uint64(len(c.GetData()))
	switch {
	case f.crc != c.GetCrc():
		return false, status.Errorf(codes.DataLoss, "the snapshot is damaged within its first %d bytes", f.written)
	case f.written > f.size:
		return false, status.Errorf(codes.DataLoss, "the snapshot is longer than the %d bytes announced", f.size)
	}
	if _, err := f.file.Write(c.GetData()); err != nil {
		return false, fmt.Errorf("receive a snapshot: %w", err)
	}
	if f.unsynced += len(c.GetData()); f.unsynced >= syncEveryBytes {
		if err := f.file.Sync(); err != nil {
			return false, fmt.Errorf("receive a snapshot: %w", err)
		}
		f.unsynced = 0
	}
	if len(c.GetSha256()) == 0 {
		return false, nil
	}
	switch {
	case f.written < f.size:
		return false, status.Errorf(codes.DataLoss, "the snapshot ends after %d of %d bytes", f.written, f.size)
	case !bytes.Equal(f.sum.Sum(nil), c.GetSha256()):
		return false, status.Error(codes.DataLoss, "the snapshot's checksum does not match")
	}
	return true, nil
}
