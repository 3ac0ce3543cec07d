// Package testctx keeps a call that hangs from blocking its whole suite.
package testctx

import (
	"context"
	"testing"
	"time"
)

// Factory returns a function that makes contexts. Each ends after timeout, or with its test.
func Factory(timeout time.Duration) func(testing.TB) context.Context {
	return func(tb testing.TB) context.Context {
		ctx, cancel := context.WithTimeout(tb.Context(), timeout)
		tb.Cleanup(cancel)
		return ctx
	}
}
