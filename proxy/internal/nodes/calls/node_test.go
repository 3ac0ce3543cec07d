package calls

import (
	"bytes"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	"github.com/holdfastdb/holdfast/services/cluster/routing"
	"github.com/holdfastdb/holdfast/services/network/codec"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// answering is a stream that one batch of answers comes over, decoded as it is from a network.
type answering struct {
	grpc.ClientStream
	batch *consensusv1.AnswerBatch
}

func (a answering) Send(*consensusv1.CallBatch) error { return nil }

func (a answering) Recv() (*consensusv1.AnswerBatch, error) {
	data, err := codec.New(nil).Marshal(a.batch)
	if err != nil {
		return nil, err
	}
	defer data.Free()
	out := &consensusv1.AnswerBatch{}
	return out, codec.New(nil).Unmarshal(data, out)
}

// The memory of an answer that was sent is used again, and its neighbours in the batch may still wait to be sent.
func TestAnswersOfOneBatchShareNoCapacity(t *testing.T) {
	first, second := bytes.Repeat([]byte{'a'}, 10<<10), bytes.Repeat([]byte{'b'}, 10<<10)
	b := &binding{greeted: true, stream: answering{batch: &consensusv1.AnswerBatch{
		Answers: []*consensusv1.Answer{{Id: 1, Response: first}, {Id: 2, Response: second}},
	}}}
	answers, _, err := b.Recv()
	require.NoError(t, err)
	capacity := answers[0].GetResponse()
	clear(capacity[:cap(capacity)])
	require.Equal(t, second, answers[1].GetResponse())
}

// What is known of a member goes when another address takes its place.
func TestReplacedAddressesAreForgotten(t *testing.T) {
	testutil.Simulate(t, func(t *testing.T) {
		c, voters := voted(t)
		voters["old"].report(1, 1)
		for _, endpoint := range []string{"replaced", "new"} {
			c.nodes.Store(endpoint, &strict{})
			c.answers[routing.Serializable].Store(endpoint, lastAnswer{})
		}
		c.node("old")
		for _, known := range []*sync.Map{&c.nodes, &c.answers[routing.Serializable]} {
			_, replaced := known.Load("replaced")
			require.False(t, replaced)
			_, stays := known.Load("new")
			require.True(t, stays)
		}
	})
}
