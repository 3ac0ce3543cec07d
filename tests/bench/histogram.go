package main

import (
	"math/bits"
	"time"
)

// subBuckets is the number of buckets per power of two. A quantile overestimates by a fraction of
// at most 1/subBuckets.
const subBuckets = 64

// histogram counts durations in buckets that grow with the duration. The zero value is empty.
type histogram struct {
	counts [(64 - 6) * subBuckets]uint64
	total  uint64
}

// bucketOf returns the bucket for a duration in nanoseconds. The first subBuckets buckets hold one
// value each.
func bucketOf(ns uint64) int {
	if ns < subBuckets {
		return int(ns)
	}
	shift := bits.Len64(ns) - bits.Len64(subBuckets)
	return shift*subBuckets + int(ns>>shift)
}

// topOf returns the largest duration in the bucket.
func topOf(bucket int) uint64 {
	if bucket < 2*subBuckets {
		return uint64(bucket)
	}
	shift := bucket/subBuckets - 1
	return uint64(bucket-shift*subBuckets+1)<<shift - 1
}

func (h *histogram) add(d time.Duration) {
	h.counts[bucketOf(uint64(max(d, 0)))]++
	h.total++
}

// quantile returns the q-quantile for 0 < q <= 1, or 0 if the histogram is empty.
func (h *histogram) quantile(q float64) time.Duration {
	if h.total == 0 {
		return 0
	}
	rank, seen := uint64(q*float64(h.total)+0.5), uint64(0)
	rank = max(rank, 1)
	for bucket, count := range h.counts {
		if seen += count; seen >= rank {
			return time.Duration(topOf(bucket))
		}
	}
	return time.Duration(topOf(len(h.counts) - 1))
}
