package inprocess

import (
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

// errHeaderSent returns the error for metadata that is set too late, as a gRPC server does.
func errHeaderSent() error {
	return status.Error(codes.Internal, "direct: the header was sent already")
}

// reply holds the header and trailer of a call. It is the grpc.ServerTransportStream that
// grpc.SetHeader and related functions use.
type reply struct {
	method string

	mu       sync.Mutex
	header   metadata.MD
	trailer  metadata.MD
	sent     bool
	ended    bool
	received chan struct{} // closed once the header is final; nil for a unary call
}

var _ grpc.ServerTransportStream = (*reply)(nil)

// Method returns the full method name, "/service/method".
func (r *reply) Method() string { return r.method }

// SetHeader adds md to the header. It fails once the header has been sent.
func (r *reply) SetHeader(md metadata.MD) error {
	if md.Len() == 0 {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.sent || r.ended {
		return errHeaderSent()
	}
	r.header = metadata.Join(r.header, md)
	return nil
}

// SendHeader adds md to the header and sends it, at most once.
func (r *reply) SendHeader(md metadata.MD) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.sent || r.ended {
		return errHeaderSent()
	}
	r.header = metadata.Join(r.header, md)
	r.sendLocked()
	return nil
}

// SetTrailer adds md to the trailer. It fails once the handler has returned.
func (r *reply) SetTrailer(md metadata.MD) error {
	if md.Len() == 0 {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ended {
		return errHeaderSent()
	}
	r.trailer = metadata.Join(r.trailer, md)
	return nil
}

// flush sends the header with the first message, if SendHeader has not.
func (r *reply) flush() {
	r.mu.Lock()
	if !r.sent && !r.ended {
		r.sendLocked()
	}
	r.mu.Unlock()
}

func (r *reply) sendLocked() {
	r.sent = true
	if r.header == nil {
		r.header = metadata.MD{}
	}
	if r.received != nil {
		close(r.received)
	}
}

// end finalizes the reply after the handler returns. As in gRPC, a header that was set but not sent
// is sent now; without one, the client sees a trailers-only response.
func (r *reply) end() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ended = true
	if r.sent {
		return
	}
	if r.header.Len() > 0 {
		r.sendLocked()
	} else if r.received != nil {
		close(r.received)
	}
}

// seen returns copies of the metadata visible to the client: the header once it has been sent, and
// the trailer once the call has ended.
func (r *reply) seen() (header, trailer metadata.MD) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.sent {
		header = r.header.Copy()
	}
	if r.ended {
		trailer = r.trailer.Copy()
	}
	return header, trailer
}

// checkOptions rejects call options that this transport neither supports nor can safely ignore.
func checkOptions(opts []grpc.CallOption) error {
	for _, opt := range opts {
		if _, ok := opt.(grpc.PerRPCCredsCallOption); ok {
			return status.Error(codes.Internal, "direct: per-call credentials are not supported in process")
		}
	}
	return nil
}

// finish fills in the results requested by the call options and runs OnFinish callbacks.
func finish(opts []grpc.CallOption, r *reply, p *peer.Peer, err error) {
	for _, opt := range opts {
		switch opt := opt.(type) {
		case grpc.HeaderCallOption:
			*opt.HeaderAddr, _ = r.seen()
		case grpc.TrailerCallOption:
			_, *opt.TrailerAddr = r.seen()
		case grpc.PeerCallOption:
			*opt.PeerAddr = *p
		case grpc.OnFinishCallOption:
			opt.OnFinish(err)
		}
	}
}
