package differential_test

import (
	"flag"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/tests/api/differential"
	"github.com/holdfastdb/holdfast/tests/internal/budget"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

var (
	seedFlag     = flag.Uint64("seed", 0, "seed of the requests; 0 takes HOLDFAST_SEED, else 1, or a new one with -duration")
	durationFlag = flag.Duration("duration", 0, "how long each comparison goes on after its usual number of requests")
	systemFlag   = flag.String("system", "standalone", "what is compared with etcd: standalone, split, balanced or etcd")
	shrinkFlag   = flag.Int("shrink", 60, "maximum attempts to shrink a failing sequence; each restarts both systems")
	withoutFlag  = flag.String("without", "", "methods that are left out, for example LeaseKeepAlive,HashKV")
	restartFlag  = flag.Int("restart", 500, "the number of requests after which both systems restart; 0: never")
	moreFlag     = flag.Int("differences", 1, "differences after which a run ends; those after the first may follow from it")
)

func TestMain(m *testing.M) {
	os.Exit(framework.Main(m, append(framework.SplitPrograms(), "holdfast", "etcd")...))
}

// seed is the seed of this run.
func seed(t *testing.T) uint64 {
	t.Helper()
	return framework.Seed(t, *seedFlag)
}

// systems starts the system of ours that is tested, and an etcd.
func systems(t *testing.T, system string, nodeFlags ...string) (ours, etcd *framework.Cluster) {
	t.Helper()
	extra := map[string][]string{"s1": nodeFlags, "n1": nodeFlags, "n2": nodeFlags, "n3": nodeFlags}
	etcd = framework.Etcd(t, framework.Options{Args: []string{"--unsafe-no-fsync"}, Extra: extra})
	switch system {
	case "standalone":
		return framework.Standalone(t, framework.Options{Extra: extra}), etcd
	case "split":
		return framework.Split(t, framework.Options{Extra: extra}), etcd
	case "balanced":
		return framework.Balanced(t, framework.Options{Extra: extra}), etcd
	case "etcd": // proves the comparison itself
		return framework.Etcd(t, framework.Options{Args: []string{"--unsafe-no-fsync"}, Extra: extra}), etcd
	case "kv":
		return framework.Split(t, framework.Options{Without: []string{"hub1", "hub2", "lease1", "lease2"}, Extra: extra}), etcd
	}
	t.Fatalf("no system is called %q", system)
	return nil, nil
}

func newPair(t *testing.T, system string) (*differential.Pair, *framework.Cluster) {
	t.Helper()
	ours, etcd := systems(t, system)
	pair := differential.NewPair(ours.Conn(t, ours.Endpoints()[0]), etcd.Conn(t, etcd.Endpoints()[0]))
	pair.Restart = func(crash bool) {
		signal := syscall.SIGTERM
		if crash {
			signal = syscall.SIGKILL
		}
		for _, c := range []*framework.Cluster{ours, etcd} {
			names := c.Running()
			for _, name := range names {
				c.Kill(t, name, signal)
				c.Wait(t, name)
			}
			c.StartAll(t, names...)
		}
	}
	return pair, etcd
}

// endsMax is how often etcd may end in one test.
const endsMax = 3

// ended reports whether etcd has exited by itself, and logs the cause from its output. That does
// not count as a difference: see "etcd's end" in MustDiffer.
func ended(t *testing.T, etcd *framework.Cluster) bool {
	t.Helper()
	const timeout, every = time.Second, 20 * time.Millisecond
	for range timeout / every {
		if len(etcd.Running()) == 0 {
			for line := range strings.Lines(etcd.Output(t)) {
				if strings.Contains(line, `"fatal"`) || strings.Contains(line, "panic") {
					t.Logf("etcd has ended by itself: %.300s", line)
				}
			}
			return true
		}
		time.Sleep(every)
	}
	return false
}

// The same requests in the same order get the same answers, field by field.
func TestRequests(t *testing.T) { compareRequests(t, *systemFlag, *restartFlag) }

func compareRequests(t *testing.T, system string, restartEvery int) {
	t.Helper()
	s := seed(t)
	pair, etcd := newPair(t, system)
	generator := differential.NewGenerator(s)
	var ops []differential.Op
	var found []*differential.Difference
	const requests = 1000
	asked, ends := 0, 0
	for i := range budget.Rounds(requests, *durationFlag) {
		var op differential.Op
		if restartEvery > 0 && i > 0 && i%restartEvery == 0 {
			op = generator.Restart()
		} else {
			op = generator.Next()
		}
		if leftOut(system, op.Method) {
			continue
		}
		answer, d := pair.Do(t.Context(), op)
		ops = append(ops, op)
		asked++
		generator.Learn(op, answer)
		if d != nil && ended(t, etcd) {
			if ends++; ends > endsMax {
				t.Fatalf("seed %d: etcd ends again and again, at last at %s", s, op)
			}
			s++
			pair, etcd = newPair(t, system)
			generator, ops = differential.NewGenerator(s), nil
			continue
		}
		if d != nil {
			d.At = len(ops) - 1
			found = append(found, d)
			t.Errorf("seed %d, %s", s, d)
			if len(found) >= *moreFlag {
				break
			}
		}
	}
	t.Logf("%d requests", asked)
	if testing.Verbose() {
		t.Log("what etcd answered to what, and how often:\n" + pair.Covered())
	}
	if len(found) > 0 && *shrinkFlag > 0 {
		shrink(t, system, ops[:found[0].At+1])
	}
}

func leftOut(system, method string) bool {
	about := strings.HasPrefix(method, "/etcdserverpb.Cluster/") || strings.HasSuffix(method, "/MoveLeader")
	if about && system != "standalone" && system != "etcd" {
		return true // it has three members, etcd one
	}
	for name := range strings.SplitSeq(*withoutFlag, ",") {
		if name != "" && strings.HasSuffix(method, "/"+name) {
			return true
		}
	}
	return false
}

// shrink prints a shorter sequence that fails too.
func shrink(t *testing.T, system string, ops []differential.Op) {
	t.Helper()
	short := differential.Shrink(ops, *shrinkFlag, func(ops []differential.Op) bool {
		failed := false
		t.Run("shrink", func(t *testing.T) {
			pair, etcd := newPair(t, system)
			failed = pair.Replay(t.Context(), ops) != nil && len(etcd.Running()) > 0
		})
		return failed
	})
	var text strings.Builder
	for _, op := range short {
		text.WriteString(op.String() + "\n")
	}
	t.Logf("%d of %d requests differ too:\n%s", len(short), len(ops), text.String())
}

// Given the same watches and writes, both systems deliver the same responses.
func TestWatches(t *testing.T) { compareWatches(t, *systemFlag, *restartFlag) }

func compareWatches(t *testing.T, system string, restartEvery int) {
	t.Helper()
	s := seed(t)
	pair, etcd := newPair(t, system)
	generator := differential.NewGenerator(s)
	const rounds, steps = 12, 60
	compared, ends := 0, 0
	for round := range budget.Rounds(rounds, *durationFlag) {
		if restartEvery > 0 && round > 0 && round%max(1, restartEvery/steps) == 0 {
			_, d := pair.Do(t.Context(), generator.Restart())
			require.Nil(t, d)
		}
		found, asked, err := differential.RunWatchRound(t.Context(), pair, generator, steps)
		if (len(found) > 0 || err != nil) && ends < endsMax && ended(t, etcd) {
			ends++
			s++
			pair, etcd = newPair(t, system)
			generator = differential.NewGenerator(s)
			continue
		}
		if len(found) > 0 || err != nil {
			t.Fatalf("seed %d, round %d: %v\n%s\nafter\n%s", s, round, err, strings.Join(found, "\n"), strings.Join(asked, "\n"))
		}
		compared++
	}
	t.Logf("%d rounds of %d steps", compared, steps)
	require.Positive(t, compared)
}

// The load balancer of the Compose files changes no response. Restarts of its ten processes would take all the time.
func TestBalanced(t *testing.T) {
	t.Run("requests", func(t *testing.T) { compareRequests(t, "balanced", 0) })
	t.Run("watches", func(t *testing.T) { compareWatches(t, "balanced", 0) })
	t.Run("auth", func(t *testing.T) { compareAuth(t, "balanced") })
}

// Without a leader, every call that requires one fails at once.
func TestWithoutALeader(t *testing.T) {
	t.Parallel()
	s := seed(t)
	pair, _ := newPair(t, *systemFlag)
	do := func(method string, request proto.Message) differential.Outcome {
		answer, d := pair.Do(t.Context(), differential.Op{Method: method, Request: request, Leader: rpctypes.MetadataHasLeader})
		require.Nil(t, d)
		return answer
	}
	do("/etcdserverpb.Cluster/MemberAdd", &pb.MemberAddRequest{PeerURLs: []string{"http://127.0.0.2:1"}}) // a voter that never comes
	for _, conn := range []grpc.ClientConnInterface{pair.Ours, pair.Etcd} {
		login := differential.Op{Method: "/etcdserverpb.Auth/Authenticate", Request: &pb.AuthenticateRequest{}, Leader: rpctypes.MetadataHasLeader}
		require.Eventually(t, func() bool { // the proxy answers this by itself, and is the last to know
			return login.Do(t.Context(), conn).Text == rpctypes.ErrorDesc(rpctypes.ErrGRPCNoLeader)
		}, 20*time.Second, 20*time.Millisecond)
	}
	generator := differential.NewGenerator(s)
	for range 60 {
		if op := generator.Next(); op.Raw == nil { // what cannot be read is refused as such by etcd alone
			do(op.Method, op.Request)
		}
	}
	waitWithoutALeader(t, pair)
}

// waitWithoutALeader makes calls that do not say they want a leader: writes wait for one, and end as etcd's do where none comes. What is wrong with
// a request its client hears at once.
func waitWithoutALeader(t *testing.T, pair *differential.Pair) {
	t.Helper()
	put := &pb.PutRequest{Key: []byte("a")}
	write := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}}
	read := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: []byte("a")}}}
	const opsMax, atOnce = 128, 5 * time.Second
	var all sync.WaitGroup
	defer all.Wait()
	for _, call := range []struct {
		method  string
		request proto.Message
		wrong   bool
	}{
		{"KV/Put", put, false},
		{"KV/DeleteRange", &pb.DeleteRangeRequest{Key: []byte("a")}, false},
		{"KV/Txn", &pb.TxnRequest{Success: []*pb.RequestOp{write}}, false},
		{"KV/Compact", &pb.CompactionRequest{Revision: 1}, false},
		{"KV/Compact", &pb.CompactionRequest{Revision: 1, Physical: true}, false},
		{"Lease/LeaseGrant", &pb.LeaseGrantRequest{TTL: 100}, false},
		{"Maintenance/Alarm", &pb.AlarmRequest{}, false},
		{"KV/Put", &pb.PutRequest{}, true},
		{"KV/Put", &pb.PutRequest{Key: []byte("a"), Value: make([]byte, 1600<<10)}, true},
		{"KV/DeleteRange", &pb.DeleteRangeRequest{}, true},
		{"KV/Txn", &pb.TxnRequest{Success: []*pb.RequestOp{write, write}}, true},
		{"KV/Txn", &pb.TxnRequest{Success: slices.Repeat([]*pb.RequestOp{read}, opsMax+1)}, true},
		{"KV/Range", &pb.RangeRequest{}, true},
		{"KV/RangeStream", &pb.RangeRequest{}, true},
		{"Cluster/MemberAdd", &pb.MemberAddRequest{PeerURLs: []string{"nowhere"}}, true},
	} {
		op := differential.Op{Method: "/etcdserverpb." + call.method, Request: call.request}
		var ours, etcds differential.Outcome
		var both sync.WaitGroup
		both.Go(func() { ours = op.Do(t.Context(), pair.Ours) })
		both.Go(func() { etcds = op.Do(t.Context(), pair.Etcd) })
		all.Go(func() {
			both.Wait()
			assert.Equal(t, etcds.String(), ours.String(), op.String())
			if call.wrong {
				assert.Less(t, ours.Took, atOnce, op.String())
			}
		})
	}
}
