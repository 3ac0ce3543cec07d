package transport

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/base/version"
	"github.com/holdfastdb/holdfast/services/network"
)

// Version is the peer protocol version that this package implements.
const Version = 1

const (
	// batchBytesMax limits the size of a batch. A single larger message is sent alone.
	batchBytesMax = 1 << 20
	// Limits of a member's send queues. The append queue can hold Raft's maximum in-flight bytes.
	urgentCountMax, urgentBytesMax = 4096, 4 << 20
	appendCountMax, appendBytesMax = 4096, 64 << 20
	// messageOverhead is the estimated size of a message or entry, excluding its data.
	messageOverhead = 64

	chunkBytes = 512 << 10
	// installTimeout is how long a sender waits, after the last byte of a snapshot, for it to be installed.
	installTimeout = 5 * time.Minute
)

// ServerMessageBytes returns the message size that the gRPC server must accept for entries of up to
// entryBytesMax. It covers a batch or one Raft append, which holds at least one entry of any size.
func ServerMessageBytes(entryBytesMax int) int { return 2*batchBytesMax + entryBytesMax + 64<<10 }

// Reporter receives delivery failures from the sending side. raftnode.Node implements it.
type Reporter interface {
	// ReportUnreachable reports that a message to member id was lost. It does not block.
	ReportUnreachable(id uint64)
	// ReportGone reports that all addresses of member id refuse connections. It does not block.
	ReportGone(id uint64)
}

// Node receives messages from the transport. raftnode.Node implements it.
type Node interface {
	// Step delivers a message. It may block, which applies backpressure to the sender.
	Step(ctx context.Context, m *raftpb.Message) error
	// ReceiveSnapshot takes ownership of the database snapshot at path. If it returns
	// raftnode.ErrSnapshotRefused, the transport still owns the file.
	ReceiveSnapshot(ctx context.Context, m *raftpb.Message, path string) error
	// Silence returns how long ago this member last received a heartbeat from, or was itself, a leader of a
	// term below term; see raftnode.Node.Silence.
	Silence(ctx context.Context, term uint64) (time.Duration, error)
}

// Witness compares the members' running hashes, before a member's streams open and then every identifyEvery. Its methods
// are called concurrently and must not block.
type Witness interface {
	// Ask returns the indexes to send to member id, and Answer the response to those of another member.
	Ask(id uint64) []uint64
	Answer(asked []uint64) *peerv1.History
	// Check takes the response of member id. An error disconnects that member.
	Check(id uint64, theirs *peerv1.History) error
	// Forget reports that member id does not answer.
	Forget(id uint64)
}

// Tokens exchanges the tokens with which members prove to each other that they belong to the cluster. Its methods are
// called concurrently and must not block.
type Tokens interface {
	// For returns the tokens to give to member id, and Take records those that it has given to this member.
	For(id uint64) map[uint64]string
	Take(id uint64, tokens map[uint64]string)
}

// Config is common to the sending and the receiving side of one member. All of its functions and interfaces, and
// Metrics, must be set.
type Config struct {
	ID, ClusterID uint64
	// Name is the member name that Identify returns.
	Name string
	// Replica is --replica, which Identify returns too.
	Replica bool
	// PeerURLs are this member's peer addresses. They are sent in each stream's handshake, for receivers that
	// do not know them yet.
	PeerURLs []string
	// Dir is the directory for received snapshots.
	Dir string
	// Network dials the peers; nil means the defaults.
	Network *network.Network
	// Timing sets the timeouts of connections and streams.
	Timing timing.Model
	// Reporter is notified of lost messages and of members that refuse connections.
	Reporter Reporter
	// SnapshotBytesPerSecond limits the combined send rate of all snapshots. The minimum is 1
	// MiB/s, before compression. With 0 the rate follows the latencies given to Transport.ObserveWrite.
	SnapshotBytesPerSecond int64
	// Compress compresses all entries that are sent, and not only a backlog.
	Compress bool
	// Confidential suspends the compression of all entries while it returns true, because the size of a compressed
	// batch says how much it resembles the earlier ones.
	Confidential func() bool
	// KeepRate applies the rate limit even to snapshots that the Raft node marks as urgent, so that they
	// cannot starve the leader's heartbeats on a slow network.
	KeepRate bool
	// ClaimCopy reserves disk space for a snapshot until release is called, or returns an error.
	ClaimCopy func(bytes int64) (release func(), err error)
	// Unverified returns an error while the database must not be sent to another member.
	Unverified func() error
	// StallTimeout aborts a stream that has data to send but makes no progress. The default is 10 timing.T.
	StallTimeout time.Duration
	// Removed reports whether a member was permanently removed. Such a member is rejected
	// with PermissionDenied.
	Removed func(id uint64) bool
	// Generation returns this member's generation. While that is not known, a restored
	// member returns the generation of its snapshot as predecessor. Either may be nil. Members reject each other
	// if their generations differ, or if one's is the other's predecessor.
	Generation func() (own, predecessor *uint64)
	// StartedEmpty reports whether this member's generation began without data. It then removed no member of
	// another generation, whatever the IDs.
	StartedEmpty func() bool
	// Witness compares the running hashes.
	Witness Witness
	Tokens  Tokens
	// Admit is called with the URLs of member id before streams to or from that member open, and then every
	// identifyEvery. An error disconnects the member. It is not called for a member that reports that its generation has
	// not begun. It may block until ctx ends, and is called concurrently.
	Admit func(ctx context.Context, id uint64, peerURLs []string) error
	// OnOtherGeneration is called with the advertised URLs of each caller that belongs to another cluster or
	// generation. It must not block.
	OnOtherGeneration func(peerURLs []string)
	// OnHello is called with the ID and advertised URLs of each member whose message
	// stream is accepted. It must not block.
	OnHello func(id uint64, peerURLs []string)
	// Hints returns the hints to send to each member about once a second. OnHints is called with those that a
	// member has sent to this one, for the first time before any of its messages arrive. Neither may block.
	Hints   func() *peerv1.Hints
	OnHints func(id uint64, hints *peerv1.Hints)
	// OnRemoved is called when a peer reports that this member was removed. It must not
	// block.
	OnRemoved func()
	// Logger logs reachability changes. Nil disables logging.
	Logger *slog.Logger
	// Metrics records the traffic.
	Metrics *Metrics

	// syncDir makes a directory's entries durable.
	syncDir func(dir string) error
}

func (c Config) withDefaults() Config {
	if c.SnapshotBytesPerSecond > 0 { // at a lower rate, one chunk would look like a stall
		c.SnapshotBytesPerSecond = max(c.SnapshotBytesPerSecond, 1<<20)
	}
	c.StallTimeout = cmp.Or(c.StallTimeout, c.Timing.Of(10*timing.T))
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.syncDir == nil {
		c.syncDir = vfs.OS{}.SyncDir
	}
	return c
}

// hello returns the handshake that opens a stream to member to.
func (c *Config) hello(to uint64) *peerv1.Hello {
	h := &peerv1.Hello{Version: Version, ClusterId: c.ClusterID, From: c.ID, To: to, PeerUrls: c.PeerURLs}
	h.Release = version.Holdfast
	h.Lineage, h.Predecessor = c.Generation()
	return h
}

// otherGeneration reports whether the sender of a is known to have another generation than the sender of b.
func otherGeneration(a, b *peerv1.Hello) bool {
	return a.Lineage != nil && (b.Lineage != nil && a.GetLineage() != b.GetLineage() || b.Predecessor != nil && a.GetLineage() == b.GetPredecessor())
}

// checkHello returns an error if this member must reject the stream.
func (c *Config) checkHello(h *peerv1.Hello) error {
	refuse := func(format string, args ...any) error {
		return status.Error(codes.FailedPrecondition, fmt.Sprintf(format, args...))
	}
	switch {
	case h == nil:
		return refuse("the stream does not begin with a hello")
	case h.GetVersion() != Version:
		return refuse("unsupported peer protocol version %d, expected %d", h.GetVersion(), Version)
	case h.GetClusterId() != c.ClusterID:
		return refuse("this member belongs to cluster %016x, not to %016x", c.ClusterID, h.GetClusterId())
	case h.GetTo() != c.ID:
		return refuse("this is member %x, not %x", c.ID, h.GetTo())
	case h.GetFrom() == 0 || h.GetFrom() == c.ID:
		return refuse("invalid sender member ID %x", h.GetFrom())
	}
	if err := version.CheckPeer(h.GetRelease()); err != nil {
		return refuse("%v", err)
	}
	// A member that --force-new-cluster removed gets that answer, so that it exits. A member of a later
	// generation does not: a restore can give it an ID that this generation has removed.
	own := c.hello(h.GetFrom())
	unrelated := otherGeneration(own, h) && (h.Lineage == nil || h.GetLineage() > own.GetLineage() || c.StartedEmpty())
	if err := c.checkMember(h.GetFrom()); err != nil && !unrelated {
		return err
	}
	if otherGeneration(own, h) || otherGeneration(h, own) {
		return refuse("member %x belongs to another generation of the cluster than member %x: "+
			"keep the data of both until holdfast status has shown which is wanted", h.GetFrom(), c.ID)
	}
	return nil
}

// checkMember returns PermissionDenied for a removed member.
func (c *Config) checkMember(id uint64) error {
	if c.Removed(id) {
		return status.Errorf(codes.PermissionDenied, "member %x was removed from cluster %016x", id, c.ClusterID)
	}
	return nil
}
