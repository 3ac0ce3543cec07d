package watch

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/testutil"
)

// scarce is a Memory that refuses at random. It is also the Charge of all events.
type scarce struct {
	random *rand.Rand
	holds  int
	turn   bool
}

func (s *scarce) Admit(*wire.Events, Need) bool { return s.random.IntN(3) > 0 }
func (s *scarce) EndTurn()                      { s.turn = false }
func (s *scarce) Hold()                         { s.holds++ }
func (s *scarce) Release()                      { s.holds-- }

func (s *scarce) Turn(int) bool {
	s.turn = s.turn || s.random.IntN(3) == 0
	return s.turn
}

// scarceStream is a stream whose watches each need two events of every revision up to lastRevision.
type scarceStream struct {
	*Core
	memory     *scarce
	registered []Registration
	received   map[int64]int64 // events by watch ID
}

const lastRevision = 30

func newScarceStream(random *rand.Rand, watches int) *scarceStream {
	var id uint64
	s := &scarceStream{memory: &scarce{random: random}, received: map[int64]int64{}}
	limits := Limits{ResponseBytes: 500, FragmentBytes: 300, BufferBytes: 4000}
	s.Core = NewCore(limits, s.memory, func() uint64 { id++; return id })
	for i := range watches {
		s.Request(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
			CreateRequest: &pb.WatchCreateRequest{Key: []byte("a"), StartRevision: 1, Fragment: i == 0},
		}})
	}
	s.BarrierDone(watches, Barrier{Header: wire.Header{ClusterID: 1, Revision: lastRevision}})
	return s
}

// deliver acts as the hub for one registration.
func (s *scarceStream) deliver(t *testing.T) {
	t.Helper()
	effects := s.Take()
	s.registered = slices.DeleteFunc(s.registered, func(r Registration) bool { return slices.Contains(effects.Drop, r.ID) })
	if s.registered = append(s.registered, effects.Register...); len(s.registered) == 0 {
		return
	}
	r := &s.registered[s.memory.random.IntN(len(s.registered))]
	if r.Next > lastRevision {
		s.Joined(r.Watch, r.ID, lastRevision, &Position{})
		return
	}
	from, input := r.Next-1, ""
	for to := min(r.Next+s.memory.random.Int64N(3), lastRevision); r.Next <= to; r.Next++ {
		input += fmt.Sprintf("%d a:%d a:10\n", r.Next, s.memory.random.IntN(300))
	}
	delivery := events(t, input)
	delivery.Charge = s.memory
	s.Deliver(r.Watch, r.ID, from, r.Next-1, delivery)
}

// read acts as the client for one response.
func (s *scarceStream) read(t *testing.T) {
	t.Helper()
	s.Resume()
	response, _ := s.Next()
	var decoded pb.WatchResponse
	require.NoError(t, proto.Unmarshal(slices.Concat(response.Parts...), &decoded))
	for _, event := range decoded.GetEvents() {
		require.Equal(t, 1+s.received[response.Head.WatchID]/2, event.GetKv().GetModRevision())
		s.received[response.Head.WatchID]++
	}
	for _, held := range response.Held {
		held.Release()
	}
}

// However often a stream is refused memory or has to yield it, each event arrives once, and all memory is returned.
func TestScarceMemoryLosesNothing(t *testing.T) {
	const watches = 3
	random, now := rand.New(rand.NewPCG(testutil.Seed(t), 0)), time.Now()
	for run := range 100 {
		s, steps := newScarceStream(random, watches), 3000
		closesEarly := run%2 == 0
		if closesEarly {
			steps = random.IntN(100)
		}
		for range steps {
			switch n := random.IntN(10); {
			case n == 0:
				now = now.Add(yieldAfter)
				s.Yield(now)
			case n < 6:
				s.deliver(t)
			default:
				s.read(t)
			}
		}
		if closesEarly {
			s.cancel(0, "")
			s.Close()
		} else {
			require.Equal(t, map[int64]int64{0: 2 * lastRevision, 1: 2 * lastRevision, 2: 2 * lastRevision}, s.received)
		}
		require.Zero(t, s.memory.holds)
		require.False(t, s.memory.turn)
	}
}

// unlimited is the Memory of a stream that only its own Limits restrict.
type unlimited struct{}

func (unlimited) Admit(*wire.Events, Need) bool { return true }
func (unlimited) Turn(int) bool                 { return true }
func (unlimited) EndTurn()                      {}

// exhausted is a Memory that grants turns and refuses every delivery.
type exhausted struct{ unlimited }

func (exhausted) Admit(*wire.Events, Need) bool { return false }

// The next turn has the size of the refused delivery, so no other watch may take it.
func TestAWatchStaysFirstIfItsTurnWasTooSmall(t *testing.T) {
	s := newScarceStream(nil, 2)
	s.Core.memory = exhausted{}
	refuse := func(r Registration) { s.Deliver(r.Watch, r.ID, 0, 1, events(t, "1 a:10\n")) }
	for _, r := range s.Take().Register {
		refuse(r)
	}
	require.True(t, s.Resume())
	turn := s.Take().Register
	refuse(turn[1])
	refuse(turn[0])
	require.True(t, s.Resume())
	require.Same(t, turn[0].Watch, s.Take().Register[0].Watch)
}

// A barrier that was requested before the watch yielded says nothing about the revision that it waits at afterwards.
func TestABarrierDoesNotResolveALaterWithheldRevision(t *testing.T) {
	s, now := newScarceStream(nil, 1), time.Now()
	s.Core.memory = unlimited{}
	withhold := func() {
		r := s.Take().Register[0]
		s.Deliver(r.Watch, r.ID, 0, 2, events(t, "1 ~a\n2 -a\n"))
		require.Equal(t, withholding, r.state)
	}
	withhold()
	s.Yield(now)
	require.True(t, s.Yield(now.Add(yieldAfter)))
	require.True(t, s.Resume())
	withhold()
	s.Checked(1, Barrier{})
	require.Empty(t, s.Take().Register)
	s.Checked(1, Barrier{})
	require.Len(t, s.Take().Register, 1)
}
