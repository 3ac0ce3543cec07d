package delta

import (
	"crypto/rand"
	"fmt"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/dbformat"
	"github.com/holdfastdb/holdfast/services/data/schema/compressed"
)

func heapBytes() int64 {
	runtime.GC()
	runtime.GC() // empties the pools
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func TestMemoryBytesIsCloseToTheHeap(t *testing.T) {
	for valueBytes, count := range map[int]int64{500: 3 * candidatesMax, 50_000: 300, 100_000: 300} {
		rows := map[compressed.Revision][]byte{}
		find := func(rev compressed.Revision) []byte { return rows[rev] }
		e := &Encoder{}
		for n := range count {
			kv := &mvccpb.KeyValue{Key: fmt.Appendf(nil, "key/%06d", n), Value: make([]byte, valueBytes)}
			rand.Read(kv.Value[:valueBytes/2]) // it shrinks, but no base suits it
			rev := compressed.Revision{Main: n + 1}
			rows[rev], _ = e.Encode(rev, dbformat.AppendEncoded(nil, kv), find)
		}
		clear(rows)
		withEncoder := heapBytes()
		estimate := e.MemoryBytes()
		*e = Encoder{}
		require.InEpsilon(t, withEncoder-heapBytes(), estimate, 0.3, "values of %d bytes", valueBytes)
		runtime.KeepAlive(rows)
	}
}
