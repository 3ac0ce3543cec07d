package codec

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
)

// The other side may have gRPC's codec, as a process of an earlier version has.
func TestEachSideMayHaveEitherCodec(t *testing.T) {
	ours := New(nil)
	for _, size := range []int{0, 1, 1 << 10, 33 << 10, 3 << 20} {
		want := &peerv1.MessageBatch{
			Hello:    &peerv1.Hello{ClusterId: 1, PeerUrls: []string{"http://a:1"}},
			Messages: [][]byte{bytes.Repeat([]byte{'a'}, size), []byte("b")},
		}
		for range 3 { // the buffers are used again
			for _, from := range []interface {
				Marshal(message any) (mem.BufferSlice, error)
			}{ours, ours.CodecV2} {
				for _, to := range []interface {
					Unmarshal(data mem.BufferSlice, message any) error
				}{ours, ours.CodecV2} {
					data, err := from.Marshal(want)
					require.NoError(t, err)
					got := &peerv1.MessageBatch{}
					require.NoError(t, to.Unmarshal(data, got))
					data.Free()
					require.True(t, proto.Equal(want, got))
				}
			}
		}
	}
}

// What was decoded stays when gRPC takes its buffers back.
func TestWhatIsDecodedIsItsOwn(t *testing.T) {
	received := []byte("\x12\x03abc")
	got := &peerv1.MessageBatch{}
	require.NoError(t, New(nil).Unmarshal(mem.BufferSlice{mem.SliceBuffer(received)}, got))
	clear(received)
	require.Equal(t, "abc", string(got.GetMessages()[0]))
}

// A hub keeps a registration's key for as long as somebody watches it, and requests may have thousands of them.
func TestWhatIsKeptDoesNotKeepItsMessage(t *testing.T) {
	request := &watchv1.HubRequest{Register: []*watchv1.Registration{{Key: []byte("a")}, {Key: bytes.Repeat([]byte("b"), 1000)}}}
	data, err := New(nil).Marshal(request)
	require.NoError(t, err)
	got := &watchv1.HubRequest{}
	require.NoError(t, New(nil).Unmarshal(data, got))
	require.True(t, proto.Equal(request, got))
	require.Less(t, cap(got.GetRegister()[0].GetKey()), 1000, "it goes on into the rest of the message")
}

func TestMessagesWithoutGeneratedMethods(t *testing.T) {
	ours := New(nil)
	data, err := ours.Marshal(wrapperspb.String("x"))
	require.NoError(t, err)
	got := &wrapperspb.StringValue{}
	require.NoError(t, ours.Unmarshal(data, got))
	require.Equal(t, "x", got.GetValue())
	_, err = ours.Marshal("no message")
	require.Error(t, err)
	require.Error(t, ours.Unmarshal(mem.BufferSlice{mem.SliceBuffer("\x12\x7f")}, &peerv1.MessageBatch{}))
}

func answers(fill byte, size int) *consensusv1.AnswerBatch {
	text := string(bytes.Repeat([]byte{fill}, 10))
	return &consensusv1.AnswerBatch{
		Hello: &consensusv1.Hello{Name: text},
		Answers: []*consensusv1.Answer{
			{Id: 1, Response: bytes.Repeat([]byte{fill}, size)},
			{Id: 2, Message: text},
			{Id: 3, Response: []byte(text)},
			{Id: 4, Stages: &consensusv1.Stage{Name: text, Children: []*consensusv1.Stage{{Outcome: text}}}},
		},
	}
}

func pass(t *testing.T, from, to Codec, batch *consensusv1.AnswerBatch) *consensusv1.AnswerBatch {
	t.Helper()
	data, err := from.Marshal(batch)
	require.NoError(t, err)
	defer data.Free()
	got := &consensusv1.AnswerBatch{}
	require.NoError(t, to.Unmarshal(data, got))
	return got
}

// The memory that a Carrier came in is used for the next, and that of one payload for anything once it is given back.
func TestNothingOfACarrierIsShared(t *testing.T) {
	for _, size := range []int{1, 1 << 10, 100 << 10, 17 << 20} {
		ours := New(&Pool{})
		first := pass(t, ours, ours, answers('a', size))
		for range 4 {
			pass(t, ours, ours, answers('b', size))
		}
		require.True(t, proto.Equal(answers('a', size), first), "%d bytes", size)
		payload := first.GetAnswers()[0].GetResponse()
		clear(payload[len(payload):cap(payload)])
		require.True(t, proto.Equal(answers('a', size), first), "%d bytes", size)
	}
}

func TestPayloadsGoToThePoolAndComeFromIt(t *testing.T) {
	const size = 64 << 10
	pool := &Pool{}
	from, to := New(pool), New(pool)
	again := 0
	for range 100 { // the race detector has a sync.Pool drop some of what it gets
		batch := answers('a', size)
		memory := &batch.GetAnswers()[0].GetResponse()[0]
		if memory == &pass(t, from, to, batch).GetAnswers()[0].GetResponse()[0] {
			again++
		}
	}
	require.NotZero(t, again)
}

// Without a limit, a large enough message would overflow the stack and end the process.
func TestDeeplyNestedMessageIsRefused(t *testing.T) {
	stage := &consensusv1.Stage{}
	for range protowire.DefaultRecursionLimit + 1 {
		stage = &consensusv1.Stage{Children: []*consensusv1.Stage{stage}}
	}
	ours := New(nil)
	data, err := ours.Marshal(stage)
	require.NoError(t, err)
	defer data.Free()
	require.ErrorContains(t, ours.Unmarshal(data, &consensusv1.Stage{}), "recursion depth")
}
