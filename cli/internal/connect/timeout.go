package connect

import (
	"context"
	"time"
)

// AdaptiveTimeout limits a call that is repeated regularly. It stays short for a near cluster, and grows until a far
// one answers. The zero value is ready for use. It is not safe for concurrent use.
type AdaptiveTimeout struct {
	previous time.Duration
}

// Run gives call twice the time that the previous one took, but between least and most, and returns its error.
func (t *AdaptiveTimeout) Run(ctx context.Context, least, most time.Duration, call func(context.Context) error) error {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, min(max(least, 2*t.previous), most))
	defer cancel()
	err := call(ctx)
	t.previous = time.Since(began)
	return err
}
