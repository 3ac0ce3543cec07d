package memory

import (
	"runtime"
	"runtime/debug"
	runtimemetrics "runtime/metrics"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// This file decides whether one call can have the memory that it needs.
//
// A queue of the memory budget admits a call of any size once it is empty. Such a call may exceed the
// budget, so it is checked against the memory limit before it allocates anything.

// LargestCall returns the most bytes that one call may need, which is three quarters of the memory limit.
func LargestCall(memory *Budget) int64 { return memory.Limit() / 4 * 3 }

// FitsEver returns ResourceExhausted if bytes exceed LargestCall. It suits a call that has yet to wait for its turn.
func FitsEver(memory *Budget, bytes int64) error {
	if bytes > LargestCall(memory) {
		return refusal(bytes, ": request less data at a time")
	}
	return nil
}

// excessMax is how far one call may take the runtime beyond its limit, which is below the container's.
// About half of that is counted but not needed: metadata that is not resident, and the call's first parts.
const excessMax = 6 << 20

// FitsNow is like FitsEver for a call whose turn has come. It also refuses one that exceeds every queue and has
// no room beside the live heap, of which the budget does not know the key index. It may collect garbage.
func FitsNow(memory *Budget, bytes int64) error {
	limit := memory.Limit()
	ownsHeap := func() bool { return limit == debug.SetMemoryLimit(-1) } // an embedded member may not
	if err := FitsEver(memory, bytes); err != nil || bytes <= limit/8 || !ownsHeap() {
		return err
	}
	room := limit - bytes + min(limit/8, excessMax)
	const collectionsMax = 2 // the second one empties the pools
	for collections := 0; usedBytes() > room; collections++ {
		if collections == collectionsMax {
			return refusal(bytes, " beside what it holds now: retry later, or request less data at a time")
		}
		runtime.GC()
	}
	return nil
}

// usedBytes returns the memory of the Go runtime, without the pages that it can reuse.
func usedBytes() int64 {
	samples := []runtimemetrics.Sample{
		{Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
	}
	runtimemetrics.Read(samples)
	return int64(samples[0].Value.Uint64() - samples[1].Value.Uint64() - samples[2].Value.Uint64())
}

func refusal(bytes int64, advice string) error {
	return status.Errorf(codes.ResourceExhausted, "holdfast: a call that needs %d bytes "+
		"does not fit into the server's memory limit%s", bytes, advice)
}
