package admin

import (
	"context"
	"net"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/peer"

	"github.com/holdfastdb/holdfast/services/base/invariants"
	"github.com/holdfastdb/holdfast/services/memory"
	"github.com/holdfastdb/holdfast/services/memory/unsent"
	"github.com/holdfastdb/holdfast/services/network/codec"
	"github.com/holdfastdb/holdfast/services/network/grpcserver"
)

const (
	// unchargedBytesMax is the size of responses that never wait, so that an operator can always see and repair
	// the member.
	unchargedBytesMax = 64 << 10
	// Larger responses may hold 1/budgetShare of the memory budget.
	budgetShare = 4
)

// Memory charges the large responses of the admin port to the memory budget until gRPC has written them.
// The server must have its ServerOptions.
type Memory struct {
	Queue       *memory.Queue
	tracker     unsent.Tracker
	connections atomic.Uint64
}

// NewMemory returns a Memory within budget.
func NewMemory(budget *memory.Budget) *Memory {
	return &Memory{Queue: budget.Queue("admin_responses", budget.Size()/budgetShare)}
}

// ServerOptions makes a server accept encoded responses, and pass its connections to their calls.
func (m *Memory) ServerOptions() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.ForceServerCodecV2(codec.New(nil)), grpc.Creds(handshaker{grpcserver.Credentials(), m}),
	}
}

// reservation is the memory of one call's responses. It implements unsent.Owner. A nil reservation is
// that of a call with small responses.
type reservation struct {
	memory *Memory
	conn   *connection
	bytes  int64
	// users counts the messages in transit, and the call until its release.
	users atomic.Int64
}

// reserve waits for the memory of a call's responses. The caller must release it.
func (m *Memory) reserve(ctx context.Context, bytes int64) (*reservation, error) {
	client, _ := peer.FromContext(ctx)
	r := &reservation{memory: m, conn: client.LocalAddr.(*connection), bytes: bytes}
	if err := m.Queue.Acquire(ctx, memory.Claim{Client: r.conn.client, Cost: bytes}); err != nil {
		return nil, err
	}
	r.users.Store(1)
	unsent.Uncompressed(ctx)
	return r, nil
}

// send returns an encoded response that keeps the reservation until it has been written.
func (r *reservation) send(response []byte) mem.BufferSlice {
	r.users.Add(1)
	out, _ := r.memory.tracker.Send(&r.conn.reader, [][]byte{response}, r)
	return out
}

func (r *reservation) release() {
	if r == nil {
		return
	}
	users := r.users.Add(-1)
	invariants.Check(users >= 0, "a reservation was released too often")
	if users == 0 {
		r.memory.Queue.Release(r.bytes)
	}
}

// Written implements unsent.Owner.
func (r *reservation) Written(int, int, bool) { r.release() }

// Yield implements unsent.Owner. A node has no queue for overdue responses.
func (r *reservation) Yield() (stuckBytes int64, awaited bool) {
	return r.bytes, r.memory.Queue.OthersWait(r.conn.client)
}

// connection is a client's connection. It poses as its own local address, which gRPC passes to each call.
type connection struct {
	net.Conn
	net.Addr
	client memory.Client
	reader unsent.Conn
}

// LocalAddr returns c.
func (c *connection) LocalAddr() net.Addr { return c }

// Close closes the connection, and gives up its responses.
func (c *connection) Close() error {
	c.reader.Ended()
	return c.Conn.Close()
}

// handshaker is the credentials of a server whose connections are of type connection.
type handshaker struct {
	credentials.TransportCredentials
	memory *Memory
}

// ServerHandshake implements credentials.TransportCredentials.
func (h handshaker) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := h.TransportCredentials.ServerHandshake(raw)
	if err != nil {
		return nil, nil, err
	}
	return &connection{
		Conn: conn, Addr: conn.LocalAddr(), client: memory.Client{Connection: h.memory.connections.Add(1)},
		reader: unsent.Conn{Socket: conn, HangUp: conn.Close},
	}, info, nil
}
