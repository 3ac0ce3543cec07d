package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/feature"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/base/version"
	"github.com/holdfastdb/holdfast/services/data/compression"
	"github.com/holdfastdb/holdfast/services/observe/logging"
)

// Server is the receiving side of the transport. Register it on the gRPC server for the peer URLs;
// its streams end when that server stops.
type Server struct {
	peerv1.UnimplementedPeerServer
	cfg  Config
	node Node

	reception reception // admits one snapshot at a time
	refusals  logging.Limiter
	evictions evictions
}

var _ peerv1.PeerServer = (*Server)(nil)

// NewServer returns a Server that delivers to n.
func NewServer(cfg Config, n Node) *Server {
	return &Server{cfg: cfg.withDefaults(), node: n, refusals: logging.Limiter{Interval: time.Minute}}
}

// Identify implements peerv1.PeerServer.
func (s *Server) Identify(ctx context.Context, request *peerv1.IdentifyRequest) (*peerv1.IdentifyResponse, error) {
	offerEncodings(ctx)
	return s.identify(request), nil
}

func (s *Server) identify(request *peerv1.IdentifyRequest) *peerv1.IdentifyResponse {
	response := &peerv1.IdentifyResponse{
		Version: Version, ClusterId: s.cfg.ClusterID, MemberId: s.cfg.ID, Name: s.cfg.Name, FeatureLevel: uint32(feature.Supported),
		Replica: s.cfg.Replica, Release: version.Holdfast,
	}
	hello := request.GetHello()
	if hello == nil {
		return response
	}
	response.History = s.cfg.Witness.Answer(request.GetIndexes())
	if s.cfg.checkHello(hello) == nil {
		s.cfg.OnHints(hello.GetFrom(), request.GetHints())
		s.cfg.Tokens.Take(hello.GetFrom(), request.GetTokens())
		response.Hints, response.WallMs = s.cfg.Hints(), host.Now().UnixMilli()
	}
	if hello.GetClusterId() != s.cfg.ClusterID || otherGeneration(hello, s.cfg.hello(0)) {
		s.cfg.OnOtherGeneration(hello.GetPeerUrls())
	}
	return response
}

// Silence implements peerv1.PeerServer.
func (s *Server) Silence(ctx context.Context, request *peerv1.SilenceRequest) (*peerv1.SilenceResponse, error) {
	if err := s.checkHello(request.GetHello()); err != nil {
		return nil, err
	}
	silent, err := s.node.Silence(ctx, request.GetTerm())
	if err != nil {
		return nil, status.Error(codes.FailedPrecondition, err.Error())
	}
	return &peerv1.SilenceResponse{SilentUs: uint64(silent.Microseconds())}, nil
}

// Messages implements peerv1.PeerServer. It acknowledges batches only after the node has accepted
// them, so a busy node blocks the sender, whose bounded queue then overflows.
func (s *Server) Messages(stream grpc.BidiStreamingServer[peerv1.MessageBatch, peerv1.MessageAck]) error {
	batch, err := stream.Recv()
	if err != nil {
		return err
	}
	hello := batch.GetHello()
	if err := s.accept(stream.Context(), hello); err != nil {
		return err
	}
	header := metadata.Pairs(acceptedKey, "1", batchEncodingKey, encodingZstd, impliedIDsKey, "1")
	if err := stream.SendHeader(header); err != nil {
		return err
	}
	s.cfg.OnHello(hello.GetFrom(), hello.GetPeerUrls())
	evicted := s.evictions.of(hello.GetFrom())
	// Check again: a removal before the call to evictions.of does not close evicted.
	if err := s.cfg.checkMember(hello.GetFrom()); err != nil {
		return err
	}
	ended := make(chan error, 1)
	go func() { ended <- s.takeAll(stream, hello, batch) }() // ends with the stream
	select {
	case err := <-ended:
		return err
	case <-evicted:
		return s.cfg.checkMember(hello.GetFrom())
	}
}

// takeAll delivers and acknowledges batches until the stream ends.
func (s *Server) takeAll(
	stream grpc.BidiStreamingServer[peerv1.MessageBatch, peerv1.MessageAck],
	hello *peerv1.Hello, batch *peerv1.MessageBatch,
) (err error) {
	from := hello.GetFrom()
	var unacked window
	var decoder compression.Decoder
	defer decoder.Restart()
	bytes, failed := s.cfg.Metrics.receivedBytes.WithLabelValues(label(from)), s.cfg.Metrics.receivedFailed.WithLabelValues(label(from))
	for taken := uint64(1); ; taken++ {
		bytes.Add(float64(batchBytes(batch.GetMessages()) + len(batch.GetCompressed())))
		if batch, err = expand(&decoder, batch); err == nil {
			err = s.take(stream.Context(), &from, batch)
		}
		if err != nil {
			failed.Inc()
			return err
		}
		// The hello is acknowledged at once, because nginx with TLS holds back a header until a message follows it.
		if unacked.sent(batchBytes(batch.GetMessages())); taken == 1 || unacked.due() {
			unacked.ack(taken)
			if err := stream.Send(&peerv1.MessageAck{Taken: taken}); err != nil {
				return err
			}
		}
		if batch, err = stream.Recv(); err != nil {
			if errors.Is(err, io.EOF) {
				return nil
			}
			return err
		}
	}
}

// accept returns an error if the stream that begins with h must not carry Raft messages.
func (s *Server) accept(ctx context.Context, h *peerv1.Hello) error {
	if err := s.checkHello(h); err != nil {
		return err
	}
	if h.Lineage == nil { // its generation has not begun
		return nil
	}
	if err := s.cfg.Admit(ctx, h.GetFrom(), h.GetPeerUrls()); err != nil {
		return status.Error(codes.FailedPrecondition, err.Error())
	}
	return nil
}

// checkHello validates a hello and logs rejections, at a limited rate.
func (s *Server) checkHello(h *peerv1.Hello) error {
	err := s.cfg.checkHello(h)
	if err != nil {
		from, reason := fmt.Sprintf("%x", h.GetFrom()), status.Convert(err).Message()
		if s.refusals.Allow(from + " " + reason) {
			s.cfg.Logger.Warn("peer stream refused", "member", from, "reason", reason)
		}
	}
	return err
}

func (s *Server) take(ctx context.Context, from *uint64, batch *peerv1.MessageBatch) error {
	for _, raw := range batch.GetMessages() {
		m, err := s.decode(from, raw)
		if err != nil {
			return err
		}
		if err := s.node.Step(ctx, m); err != nil {
			return status.Errorf(codes.Unavailable, "message not accepted: %v", err)
		}
	}
	return nil
}

// decode decodes a Raft message received from member from, and adds the IDs that the stream implies.
func (s *Server) decode(from *uint64, raw []byte) (*raftpb.Message, error) {
	m, err := decodeMessage(raw)
	if err != nil {
		return nil, status.Errorf(codes.InvalidArgument, "malformed raft message: %v", err)
	}
	if m.Type != nil && m.From == nil && m.To == nil {
		m.From, m.To = from, &s.cfg.ID
	}
	// Followers forward requests to the leader, so m.From may differ from the stream's sender.
	if m.GetTo() != s.cfg.ID {
		return nil, status.Errorf(codes.InvalidArgument, "a message from %x for member %x was delivered to %x",
			*from, m.GetTo(), s.cfg.ID)
	}
	return m, nil
}
