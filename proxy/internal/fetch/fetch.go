// Package fetch fetches responses from the nodes within the memory budget.
//
// Every response of more than SmallBytesMax is charged (Budget) until its client has read it. A call that finds no
// memory free waits without its response, and is then repeated: a node withholds a response that exceeds the call's
// limit, and does not propose such a write. A large response to a read of keys is fetched in parts. Concurrent equal
// reads can use one fetch (Group).
package fetch

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/topology"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
	"github.com/holdfastdb/holdfast/services/memory"
)

// SmallBytesMax is the largest response that is not charged and never waits. gRPC buffers as much for any stream.
const SmallBytesMax = 64 << 10

// receivedCopies is how often a response that is not fetched in parts is in memory while it arrives: in
// gRPC's frames, and in one piece.
const receivedCopies = 2

// Config holds the dependencies of a Fetcher.
type Config struct {
	Calls     *calls.Client
	Topology  *topology.Follower
	Responses *Budget
	// ClientOf returns the client of a call. It is too slow to call for each small one.
	ClientOf func(context.Context) memory.Client
	// Shared counts the calls that used the fetch of another.
	Shared prometheus.Counter
}

// Fetcher makes reads and writes, and gets their responses within the budget. It is safe for concurrent use.
type Fetcher struct {
	config Config
	// reading counts the reads in progress, and shared serves the equal ones.
	reading *InFlight
	shared  Group[*sharer, Reply]
}

// New returns a Fetcher.
func New(config Config) *Fetcher {
	f := &Fetcher{config: config, reading: NewInFlight()}
	f.shared.Fetch, f.shared.Release = f.fetchShared, Reply.Release
	return f
}

// Reply is an encoded response.
type Reply struct {
	Revision int64
	// Data is the response, unless it was fetched in parts.
	Data []byte
	// Charged, if not nil, owns the response, which must then be sent through it.
	Charged *Response
}

// Release must follow the last use of the reply.
func (r Reply) Release() {
	if r.Charged != nil {
		r.Charged.Release()
	}
}

// Answering makes one call at a node, like calls.Client.Do.
type Answering = func(context.Context, *calls.Call) (*consensusv1.Answer, error)

// Alone makes a read with a fetch of its own.
func (f *Fetcher) Alone(ctx context.Context, call *calls.Call) (Reply, error) {
	return f.Do(ctx, call, f.config.Calls.Do)
}

// Do makes any unary call with do, and repeats it if its response has to wait for memory. A write takes effect at
// most once.
func (f *Fetcher) Do(ctx context.Context, call *calls.Call, do Answering) (Reply, error) {
	answer, err := f.try(ctx, call, do)
	if err != nil {
		return Reply{}, err
	}
	bytes := answer.GetWithheldBytes()
	if bytes == 0 {
		reply := f.reply(answer)
		if len(reply.Data) <= SmallBytesMax || f.keep(ctx, call, &reply) {
			return reply, nil
		}
		bytes = int64(len(reply.Data))
		f.config.Responses.Discard(reply.Data)
	}
	if call.Work.ReadsKeys() {
		return f.readLarge(ctx, call, bytes)
	}
	return f.repeat(ctx, call, do, bytes)
}

// try makes the first attempt of a call, with the size above which a node should withhold the response. A read of keys
// saves a round trip by assuming that there is memory for a medium response or for one key, if the budget allows that.
func (f *Fetcher) try(ctx context.Context, call *calls.Call, do Answering) (*consensusv1.Answer, error) {
	call.ResponseBytesMax = SmallBytesMax
	if call.Work.ReadsKeys() && f.config.Responses.BeginUnreserved() {
		defer f.config.Responses.EndUnreserved()
		if call.ResponseBytesMax = 0; call.Large || call.Method == consensusv1.Method_METHOD_TXN {
			call.ResponseBytesMax = MediumBytesMax
		}
	}
	return do(ctx, call)
}

// keep charges a response that has arrived without a reservation, and reports whether it did. It always keeps that of a write.
func (f *Fetcher) keep(ctx context.Context, call *calls.Call, reply *Reply) bool {
	if reply.Charged = f.config.Responses.TryReserve(f.claim(ctx, call, int64(len(reply.Data)))); reply.Charged != nil {
		reply.Charged.Fill(reply.Data)
	} else if call.Class == routing.Write {
		reply.Charged = f.config.Responses.Adopt(reply.Data)
	}
	return reply.Charged != nil
}

// repeat waits for the memory of a response of about the given size, and then makes the call without a limit.
func (f *Fetcher) repeat(ctx context.Context, call *calls.Call, do Answering, bytes int64) (Reply, error) {
	claim := f.claim(ctx, call, bytes)
	if call.Class == routing.Write {
		claim.Timeout = f.writeTimeout(ctx, call)
	}
	if err := memory.FitsEver(f.config.Responses.Memory(), receivedCopies*bytes); err != nil {
		return Reply{}, err
	}
	response, err := f.config.Responses.Reserve(ctx, claim)
	if err != nil {
		return Reply{}, err
	}
	call.ResponseBytesMax, call.Began = 0, time.Time{}
	answer, err := do(ctx, call)
	if err != nil {
		response.Release()
		return Reply{}, err
	}
	reply := f.reply(answer)
	reply.Charged = response
	response.Fill(reply.Data)
	return reply, nil
}

// writeTimeout returns how long a write may wait for the memory of its response, or 0 for no limit. It
// leaves half of its client's deadline to the node. A large request holds memory that other writes wait
// for, so it waits no longer than for capacity at a node.
func (f *Fetcher) writeTimeout(ctx context.Context, call *calls.Call) time.Duration {
	if len(call.Request) > SmallBytesMax {
		return f.config.Calls.AdmissionTimeout(ctx)
	}
	return calls.HalfDeadline(ctx)
}

// claim returns the claim for a call's response. It sets the call's client if that is not known yet.
func (f *Fetcher) claim(ctx context.Context, call *calls.Call, bytes int64) memory.Claim {
	if call.Client == (memory.Client{}) {
		call.Client = f.config.ClientOf(ctx)
	}
	return memory.Claim{Client: call.Client, Cost: bytes, HeldBytes: len(call.Request)}
}

// reply returns the response in a node's answer.
func (f *Fetcher) reply(answer *consensusv1.Answer) Reply {
	return Reply{Revision: answer.GetRevision(), Data: f.withCurrentTerm(answer.GetResponse())}
}

// withCurrentTerm returns a response, or its first part, with the highest term that the proxy has seen.
func (f *Fetcher) withCurrentTerm(response []byte) []byte {
	if term := wire.ResponseTerm(response); term != 0 {
		if highest := f.config.Topology.RaiseTerm(term); highest > term { // from a member that lags
			return wire.WithTerm(response, highest)
		}
	}
	return response
}
