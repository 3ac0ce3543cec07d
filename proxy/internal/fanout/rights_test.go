package fanout

import (
	"context"

	"github.com/holdfastdb/holdfast/proxy/internal/watch"
)

// authOff is the Guard of a cluster without auth.
type authOff struct{}

func unguarded(func()) Guard { return authOff{} }

func (authOff) Current(*watch.Rights) bool                   { return true }
func (authOff) Confirmed() bool                              { return true }
func (authOff) Fetch(context.Context) (*watch.Rights, error) { return nil, context.Canceled }
func (authOff) Close()                                       {}
