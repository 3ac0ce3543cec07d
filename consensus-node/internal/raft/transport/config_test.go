package transport

import (
	"context"

	peerv1 "github.com/holdfastdb/holdfast/proto/holdfast/peer/v1"
	"github.com/holdfastdb/holdfast/services/base/version"
)

func newTransport(cfg Config) *Transport { return New(withFakes(cfg)) }

func newServer(cfg Config, n Node) *Server { return NewServer(withFakes(cfg), n) }

// withFakes completes a test's Config with dependencies that allow everything and report nothing.
func withFakes(c Config) Config {
	c.Metrics, c.Witness, c.Tokens = NewMetrics(), noWitness{}, noTokens{}
	c.Confidential = func() bool { return false }
	c.StartedEmpty = func() bool { return false }
	c.Unverified = func() error { return nil }
	c.Admit = func(context.Context, uint64, []string) error { return nil }
	c.Hints = func() *peerv1.Hints { return nil }
	c.OnHints = func(uint64, *peerv1.Hints) {}
	c.OnOtherGeneration = func([]string) {}
	c.Generation = func() (own, predecessor *uint64) { return nil, nil }
	if c.Reporter == nil {
		c.Reporter = &fakeNode{}
	}
	if c.ClaimCopy == nil {
		c.ClaimCopy = func(int64) (func(), error) { return func() {}, nil }
	}
	if c.Removed == nil {
		c.Removed = func(uint64) bool { return false }
	}
	if c.OnHello == nil {
		c.OnHello = func(uint64, []string) {}
	}
	if c.OnRemoved == nil {
		c.OnRemoved = func() {}
	}
	return c
}

// helloOf returns a valid hello of a member to member 2.
func helloOf(from uint64) *peerv1.Hello {
	return &peerv1.Hello{Version: Version, ClusterId: cluster, From: from, To: 2, Release: version.Holdfast}
}

// noTokens exchanges nothing.
type noTokens struct{}

func (noTokens) For(uint64) map[uint64]string   { return nil }
func (noTokens) Take(uint64, map[uint64]string) {}

// noWitness has no running hash.
type noWitness struct{}

func (noWitness) Ask(uint64) []uint64                 { return nil }
func (noWitness) Answer([]uint64) *peerv1.History     { return nil }
func (noWitness) Check(uint64, *peerv1.History) error { return nil }
func (noWitness) Forget(uint64)                       {}
