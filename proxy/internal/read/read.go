// Package read serves clients' reads of keys. A response of more than AnswerBytesMax waits for memory (budget)
// and is then fetched in parts. Concurrent equal reads can use one fetch (share).
package read

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/calls"
	"github.com/holdfastdb/holdfast/proxy/internal/nodes/topology"
	"github.com/holdfastdb/holdfast/proxy/internal/read/budget"
	"github.com/holdfastdb/holdfast/proxy/internal/read/share"
	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/fair"
)

// AnswerBytesMax is the largest response to a read of several keys that needs no reservation. A read of one key can
// be as large.
const AnswerBytesMax = 1 << 20

// Config holds the dependencies of a Reader.
type Config struct {
	Calls     *calls.Client
	Topology  *topology.Follower
	Responses *budget.Budget
	// Shared counts the calls that used the fetch of another.
	Shared prometheus.Counter
}

// Reader is safe for concurrent use.
type Reader struct {
	config Config
	// reading counts the reads in progress, and shared serves the equal ones.
	reading *share.InFlight
	shared  share.Group[*calls.Call, Reply]
}

// New returns a Reader.
func New(config Config) *Reader {
	r := &Reader{config: config, reading: share.NewInFlight()}
	r.shared.Fetch, r.shared.Release = r.fetchShared, Reply.Release
	return r
}

// Reply is an encoded response, in Data or in Large.
type Reply struct {
	Revision int64
	Data     []byte
	Large    *budget.Response
}

// Release must follow the last use of the reply.
func (r Reply) Release() {
	if r.Large != nil {
		r.Large.Release()
	}
}

// Limit makes a large response to the read wait for the client's share of the memory.
func Limit(call *calls.Call, client fair.Client) {
	call.Client, call.ResponseBytesMax = client, AnswerBytesMax
}

// Alone makes a read with a fetch of its own.
func (r *Reader) Alone(ctx context.Context, call *calls.Call) (Reply, error) {
	answer, err := r.config.Calls.Do(ctx, call)
	if err != nil {
		return Reply{}, err
	}
	if bytes := answer.GetWithheldBytes(); bytes > 0 {
		return r.readLarge(ctx, call, bytes)
	}
	return r.Reply(answer), nil
}

// Adopt charges a response of more than AnswerBytesMax to a call that could not wait for memory, such as a write.
func (r *Reader) Adopt(response []byte) *budget.Response { return r.config.Responses.Adopt(response) }

// Reply returns the response in a node's answer to any call. Its term is never below one that the proxy has seen.
func (r *Reader) Reply(answer *consensusv1.Answer) Reply {
	response := answer.GetResponse()
	if term := wire.ResponseTerm(response); term != 0 {
		if highest := r.config.Topology.RaiseTerm(term); highest > term { // from a member that lags
			response = wire.WithTerm(response, highest)
		}
	}
	return Reply{Revision: answer.GetRevision(), Data: response}
}
