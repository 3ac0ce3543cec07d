package mvcc

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/services/api/protofield"
)

// lastValue answers every revision with one value: benchmarks measure the core
// and not the map of a test.
type lastValue struct{ kv mvccpb.KeyValue }

func (l *lastValue) Value(Revision) (*mvccpb.KeyValue, error) { return &l.kv, nil }

const benchKeys = 1_000_000

func benchKey(i int) []byte { return fmt.Appendf(nil, "/registry/pods/default/pod-%08d", i) }

func (*lastValue) Row(Revision) ([]byte, error)         { return nil, nil }
func (*lastValue) Expand(dst, _ []byte) ([]byte, error) { return dst, nil }

// loaded returns a State with the given numbers of keys and of revisions, made as a restart makes it.
func loaded(tb testing.TB, keys, revisions int) *State {
	tb.Helper()
	l, kv := NewLoader(-1), &mvccpb.KeyValue{}
	for i := range revisions {
		rev := Revision{Main: int64(i) + 2}
		kv.Key, kv.ModRevision = benchKey(i*7919%keys), rev.Main
		kv.CreateRevision, kv.Version = int64(i%keys)+2, int64(i/keys)+1
		if err := l.Add(rev, false, kv); err != nil {
			tb.Fatal(err)
		}
	}
	return l.State()
}

// reportCPU reports the CPU time of the process per iteration, which includes garbage collection. Call the
// result after the loop.
func reportCPU(b *testing.B) func() {
	b.Helper()
	b.ReportAllocs()
	runtime.GC()
	before := used(b)
	return func() { b.ReportMetric(float64(used(b)-before)/float64(b.N), "cpu-ns/op") }
}

func liveHeap() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func BenchmarkRestoreMillion(b *testing.B) {
	for _, keys := range []int{benchKeys, benchKeys / 100} {
		b.Run(fmt.Sprint("keys=", keys), func(b *testing.B) {
			var s *State
			before, report := liveHeap(), reportCPU(b)
			for b.Loop() {
				s = loaded(b, keys, benchKeys)
			}
			report()
			b.ReportMetric(float64(liveHeap()-before)/benchKeys, "heap-B/revision")
			runtime.KeepAlive(s)
		})
	}
}

func BenchmarkCollection(b *testing.B) {
	s := loaded(b, benchKeys, benchKeys)
	defer reportCPU(b)()
	for b.Loop() {
		runtime.GC()
	}
	runtime.KeepAlive(s)
}

// BenchmarkPut writes random keys, half of which do not exist at the start.
func BenchmarkPut(b *testing.B) {
	for _, c := range []struct{ keys, perView int }{{10_000, 1}, {10_000, 100}, {benchKeys, 1}, {benchKeys, 100}} {
		b.Run(fmt.Sprintf("keys=%d/puts-per-view=%d", c.keys, c.perView), func(b *testing.B) {
			s, env := loaded(b, c.keys, c.keys), Env{Values: &lastValue{}}
			defer reportCPU(b)()
			for n := 1; b.Loop(); n++ {
				key := benchKey(rand.IntN(c.keys))
				if n%2 == 0 {
					key = append(key, '+')
				}
				if _, _, err := s.Put(&pb.PutRequest{Key: key}, env); err != nil {
					b.Fatal(err)
				}
				if n%c.perView == 0 {
					s.View()
				}
			}
		})
	}
}

// listInPages reads all keys at one revision, as Kubernetes does. Before each page it creates, updates and
// deletes the given number of random keys. step is the argument of View.Paced.
func listInPages(tb testing.TB, s *State, random *rand.Rand, writes int, step func() error) {
	tb.Helper()
	const pageKeys = 500
	var encoder Encoder
	vals, keys := &lastValue{}, int(s.View().Keys())
	req := &pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Limit: pageKeys, Revision: s.Revision()}
	for left := keys; left > 0; left -= pageKeys {
		for range writes {
			for _, key := range [][]byte{benchKey(random.IntN(keys)), append(benchKey(random.IntN(keys)), '+')} {
				_, _, err := s.Put(&pb.PutRequest{Key: key}, Env{})
				require.NoError(tb, err)
			}
			_, _, err := s.DeleteRange(&pb.DeleteRangeRequest{Key: benchKey(random.IntN(keys))}, Env{})
			require.NoError(tb, err)
		}
		data, err := encoder.Range(s.View().Paced(step), exactAllocator{}, req, vals, &pb.ResponseHeader{})
		require.NoError(tb, err)
		require.True(tb, bytes.HasSuffix(data, protofield.AppendInt(nil, responseCount, int64(left))), "the count")
		req.Key = benchKey(keys - left + pageKeys)
	}
}

func BenchmarkListInPages(b *testing.B) {
	for _, c := range []struct{ keys, writes int }{{50_000, 0}, {500_000, 0}, {50_000, 5}, {500_000, 5}} {
		b.Run(fmt.Sprintf("keys=%d/writes-per-page=%d", c.keys, 3*c.writes), func(b *testing.B) {
			var cpu time.Duration
			for b.Loop() {
				s := loaded(b, c.keys, c.keys)
				runtime.GC()
				before := used(b)
				listInPages(b, s, rand.New(rand.NewPCG(rand.Uint64(), 0)), c.writes, nil)
				cpu += used(b) - before
			}
			b.ReportMetric(float64(cpu)/float64(b.N), "cpu-ns/op")
			b.ReportMetric(0, "ns/op") // it would include the restore
		})
	}
}

func BenchmarkDeleteAndCompactMillion(b *testing.B) {
	var cpu time.Duration
	for b.Loop() {
		s := loaded(b, benchKeys, benchKeys)
		runtime.GC()
		before := used(b)
		_, _, err := s.DeleteRange(&pb.DeleteRangeRequest{Key: []byte{0}, RangeEnd: []byte{0}}, Env{})
		require.NoError(b, err)
		b.ReportMetric(float64(used(b)-before), "delete-cpu-ns")
		s.SkipTo(s.Revision() + 1)
		for s.Compacting() {
			s.CompactStep(1000, 1000)
			s.View()
		}
		cpu += used(b) - before
	}
	b.ReportMetric(float64(cpu)/float64(b.N), "cpu-ns/op")
	b.ReportMetric(0, "ns/op") // it would include the restore
}

func BenchmarkRange(b *testing.B) {
	s := loaded(b, benchKeys, benchKeys)
	v, vals := s.View(), &lastValue{}
	for name, req := range map[string]*pb.RangeRequest{
		"limit-500":    {Key: benchKey(0), RangeEnd: benchKey(500), Limit: 500},
		"count-10000":  {Key: benchKey(0), RangeEnd: benchKey(10000), CountOnly: true},
		"keys-only-50": {Key: benchKey(0), RangeEnd: benchKey(50), KeysOnly: true},
	} {
		b.Run(name, func(b *testing.B) {
			defer reportCPU(b)()
			for b.Loop() {
				if _, err := v.Range(req, vals); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func BenchmarkGet(b *testing.B) {
	for _, keys := range []int{10_000, benchKeys} {
		b.Run(fmt.Sprint("keys=", keys), func(b *testing.B) {
			var encoder Encoder
			v, vals, header := loaded(b, keys, keys).View(), &lastValue{}, &pb.ResponseHeader{}
			defer reportCPU(b)()
			for b.Loop() {
				req := &pb.RangeRequest{Key: benchKey(rand.IntN(keys))}
				if _, err := encoder.Range(v, exactAllocator{}, req, vals, header); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
