package app

import (
	"context"

	"google.golang.org/grpc"

	"github.com/holdfastdb/holdfast/proxy/internal/edge"
	"github.com/holdfastdb/holdfast/proxy/internal/edge/spread"
	"github.com/holdfastdb/holdfast/proxy/internal/watch/fanout"
)

// wireSpreader creates the spreader, and returns the hooks that give it the streams. They are nil
// without --spread-streams.
func (p *Proxy) wireSpreader(run uint64) (watches func(fanout.Stream) func(), keepAlives grpc.StreamServerInterceptor) {
	if !p.config.spreadStreams {
		return nil, nil
	}
	p.spreader = spread.New(spread.Config{
		Cluster: p.topology.Client, Run: run, ConnOf: edge.MovableConn, Barrier: p.quorumBarrier, Log: p.log,
		MayReturn: func(stream context.Context) bool { return p.edge.MayReturn(stream) },
	})
	return func(stream fanout.Stream) func() { return p.spreader.Add(spread.Watch, stream) }, p.spreader.KeepAlives
}
