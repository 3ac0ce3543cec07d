package transport

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

// SendSnapshot implements raftnode.Transport. It uses a dedicated connection, so that messages do
// not queue behind the snapshot.
func (t *Transport) SendSnapshot(ctx context.Context, m *raftpb.Message, img raftnode.DBSnapshot, urgent func() bool) (err error) {
	p, err := t.peer(m.GetTo())
	if err != nil {
		return err
	}
	done := t.cfg.Metrics.sends.begin(p.id)
	defer func() {
		if done(err); err != nil {
			p.counts.sentFailures.Inc()
		}
	}()
	if err := t.cfg.Unverified(); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	//nolint:contextcheck // both the caller's and the transport's context cancel the transfer
	defer context.AfterFunc(t.ctx, func() { cancel(errors.New("the transport is closed")) })()
	to := p.lastTarget()
	conn, err := t.cfg.dialBulk(to)
	if err != nil {
		return err
	}
	defer conn.Close() //nolint:errcheck // a close error is not actionable
	client := peerv1.NewPeerClient(conn)
	if err := p.identify(ctx, conn, to); err != nil {
		return fmt.Errorf("send a snapshot to %s: %w", to.url, err)
	}
	var watching sync.WaitGroup
	watching.Go(func() { cancel(t.watchMember(ctx, to)) })
	defer func() { cancel(nil); watching.Wait() }()
	defer t.pacer.begin(time.Now())()
	encoded, codec := t.cfg.chooseEncoding(ctx, client)
	stream, err := client.Snapshot(encoded)
	if err != nil {
		return fmt.Errorf("send a snapshot to %s: %w", to.url, err)
	}
	stalled := time.AfterFunc(t.cfg.StallTimeout, func() { cancel(errStalled) })
	defer stalled.Stop()
	err = t.stream(ctx, stream, codec, m, img, urgent, stalled, p.counts.sentBytes)
	if err == nil {
		stalled.Reset(installTimeout)
		err = awaitInstall(stream)
	}
	if err != nil {
		return fmt.Errorf("send a snapshot to %s: %w", to.url, reason(ctx, err))
	}
	return nil
}

// chunkTimeouts is how many stall timeouts one chunk may wait to be sent. The receiver makes room for two at a time.
const chunkTimeouts = 1 + 2*chunkBytes/progressBytesMin

// errVanished aborts a snapshot for a member that has stopped responding.
var errVanished = errors.New("the member stopped responding")

// watchMember returns errVanished once the member stops responding, or nil when ctx ends. The snapshot's own
// connection cannot show that soon: it is congested during the transfer, and idle during the install.
func (t *Transport) watchMember(ctx context.Context, to target) error {
	conn, err := t.cfg.dial(to)
	if err != nil {
		return err
	}
	defer conn.Close() //nolint:errcheck // a close error is not actionable
	for clock.Pause(ctx, t.cfg.StallTimeout) == nil {
		timeout, answered := context.WithTimeout(ctx, t.cfg.StallTimeout)
		_, err := peerv1.NewPeerClient(conn).Identify(timeout, &peerv1.IdentifyRequest{}, grpc.WaitForReady(true))
		answered()
		if status.Code(err) == codes.DeadlineExceeded {
			return errVanished
		}
	}
	return nil
}

// awaitInstall waits for the reply to a sent snapshot.
func awaitInstall(stream grpc.ClientStreamingClient[peerv1.SnapshotChunk, peerv1.SnapshotReply]) error {
	reply, err := stream.CloseAndRecv()
	if err != nil {
		return err
	}
	if !reply.GetInstalled() {
		return fmt.Errorf("refused: %s", reply.GetReason())
	}
	return nil
}

// reason returns the cause of ctx's cancellation if it has a specific one, and err otherwise.
func reason(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil && !errors.Is(cause, context.Canceled) {
		return cause
	}
	return err
}

// stream sends the whole snapshot.
func (t *Transport) stream(ctx context.Context, stream grpc.ClientStreamingClient[peerv1.SnapshotChunk, peerv1.SnapshotReply],
	codec *chunkCodec, m *raftpb.Message, img raftnode.DBSnapshot, urgent func() bool, stalled *time.Timer, sent prometheus.Counter,
) error {
	raw, err := proto.Marshal(m)
	if err != nil {
		return err
	}
	w := &chunkWriter{
		sum: sha256.New(), codec: codec, throttle: func(n int) error { return t.throttle(ctx, n, urgent) },
		next: &peerv1.SnapshotChunk{Hello: t.cfg.hello(m.GetTo()), Message: raw, Size: uint64(img.Size())},
		buf:  make([]byte, 0, chunkBytes),
		send: func(c *peerv1.SnapshotChunk) error {
			stalled.Reset(chunkTimeouts * t.cfg.StallTimeout)
			sent.Add(float64(len(c.GetData())))
			return stream.Send(c)
		},
	}
	_, err = img.WriteTo(w)
	if err == nil {
		err = w.flush(true)
	}
	if err != nil && !errors.Is(err, io.EOF) { // on EOF the receiver ended the stream; CloseAndRecv returns why
		return err
	}
	return nil
}

// chunkWriter splits a snapshot into chunks.
type chunkWriter struct {
	send     func(*peerv1.SnapshotChunk) error
	next     *peerv1.SnapshotChunk // fields of the next chunk other than its data
	buf      []byte
	crc      uint32
	sum      hash.Hash
	codec    *chunkCodec
	throttle func(bytes int) error
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Write implements io.Writer.
func (w *chunkWriter) Write(b []byte) (int, error) {
	written := 0
	for len(b) > 0 {
		n := min(len(b), cap(w.buf)-len(w.buf))
		w.buf = append(w.buf, b[:n]...)
		b, written = b[n:], written+n
		if len(w.buf) == cap(w.buf) {
			if err := w.flush(false); err != nil {
				return written, err
			}
		}
	}
	return written, nil
}

// flush sends the buffer as one chunk. The last one carries the SHA-256 of all that was sent.
func (w *chunkWriter) flush(last bool) error {
	if err := w.throttle(len(w.buf)); err != nil {
		return err
	}
	w.crc = crc32.Update(w.crc, castagnoli, w.buf)
	c := w.next
	c.Data, c.Crc = w.codec.encode(w.buf), w.crc
	w.sum.Write(c.GetData())
	if last {
		c.Sha256 = w.sum.Sum(nil)
	}
	w.next, w.buf = &peerv1.SnapshotChunk{}, w.buf[:0]
	return w.send(c) // send encodes the chunk, so buf can be reused
}
