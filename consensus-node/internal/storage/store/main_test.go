package store

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/services/testutil"
)

func TestMain(m *testing.M) {
	if os.Getenv(crashChildEnv) != "" {
		crashChild()
		return
	}
	testutil.MainWithoutLeaks(m)
}

func newRand(t *testing.T) *rand.Rand {
	t.Helper()
	return rand.New(rand.NewPCG(testutil.Seed(t), 0))
}

// never is an interval after which no commit begins.
const never = time.Duration(math.MaxInt64)

// testOptions returns options with a small memory map and no periodic commits, with which every database counts as large.
func testOptions() Options {
	return Options{MapBytes: 256 << 20, CommitInterval: never, LockTimeout: 60 * time.Millisecond, LargeBytes: 1}
}

func open(tb testing.TB, path string, opts Options) *Store {
	tb.Helper()
	s, err := Open(path, opts)
	require.NoError(tb, err)
	tb.Cleanup(func() { // a test that failed may have left readers open
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		_ = s.Close(ctx)
	})
	return s
}

func reader(tb testing.TB, s *Store) *Reader {
	tb.Helper()
	r, err := s.Reader()
	require.NoError(tb, err)
	tb.Cleanup(r.Close)
	return r
}

func rev(main, sub int64) mvcc.Revision { return mvcc.Revision{Main: main, Sub: sub} }

func putAt(r mvcc.Revision, key, value string) mvcc.Write {
	return mvcc.Write{Rev: r, KV: &mvccpb.KeyValue{
		Key: []byte(key), Value: []byte(value), CreateRevision: r.Main, ModRevision: r.Main, Version: 1,
	}}
}

func deleteAt(r mvcc.Revision, key string) mvcc.Write {
	return mvcc.Write{Rev: r, Tombstone: true, KV: &mvccpb.KeyValue{Key: []byte(key)}}
}

// content returns the stored revision bucket as text.
func content(tb testing.TB, r *Reader) map[string]string {
	tb.Helper()
	all := map[string]string{}
	var err error
	for k, v := range r.Stored(&err) {
		kv, decodeErr := dbformat.Decode(v)
		require.NoError(tb, decodeErr)
		all[string(k)] = fmt.Sprintf("%s=%s@%d", kv.Key, kv.Value, kv.ModRevision)
	}
	require.NoError(tb, err)
	return all
}

// How long a condition is waited for, and how often it is looked at.
const (
	waitTime = 20 * time.Second
	waitTick = time.Millisecond
)
