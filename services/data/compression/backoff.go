package compression

const (
	// uselessPercent is the share of its size that data may keep for compression to count as useful.
	uselessPercent = 85
	// After failuresFree useless attempts in a row, each further one doubles the number of skipped attempts, up to
	// 1<<doublingsMax.
	failuresFree = 8
	doublingsMax = 7
)

// Backoff decides whether to try to compress the next piece of data, so that little CPU time is wasted on data that
// does not shrink, such as encrypted values. The zero value is ready to use.
type Backoff struct{ failures, skip int }

// Try reports whether to make an attempt, whose result the caller must pass to Useful.
func (b *Backoff) Try() bool {
	if b.skip == 0 {
		return true
	}
	b.skip--
	return false
}

// Useful records the sizes before and after an attempt, and reports whether the gain is worth decompressing for.
func (b *Backoff) Useful(plain, compressed int) bool {
	if compressed*100 <= plain*uselessPercent {
		b.failures = 0
		return true
	}
	if b.failures = min(b.failures+1, failuresFree+doublingsMax); b.failures > failuresFree {
		b.skip = 1 << (b.failures - failuresFree)
	}
	return false
}
