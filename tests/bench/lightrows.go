package main

import (
	"context"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

const lightPutsPerSecond, lightWatches = 20, 60

// lightRows returns the rows that measure what a cluster costs while it has little or nothing to do.
func lightRows() []row {
	return []row{
		{
			name: "light-put", about: "20 puts of 256 bytes a second, spread over the endpoints", clients: 6, connections: 6,
			load: steadyLoop(lightPutsPerSecond, putAnyKey), steps: withRates, threeOnly: true, onRequest: true,
		},
		{
			name: "light-watch", about: "60 open watches and no write; each second counts as one operation", clients: lightWatches, connections: 6,
			load: watchInVain, steps: withRates, starts: true, relayed: true, onRequest: true,
		},
	}
}

// lightFigures are the results of lightRows, as sums over all processes.
type lightFigures struct {
	CPUMsPerS  float64 `json:"cpu_ms_per_s,omitempty"`
	DiskKBPerS float64 `json:"disk_kb_per_s,omitempty"`
	// PeerKBPerS is the TCP payload between the servers. It is set only if they are relayed.
	PeerKBPerS float64 `json:"peer_kb_per_s,omitempty"`
}

func (f lightFigures) describe() string {
	if f.CPUMsPerS == 0 {
		return ""
	}
	return fmt.Sprintf("  per second: %.1f ms of CPU, %.0f kB to disk, %.1f kB between servers", f.CPUMsPerS, f.DiskKBPerS, f.PeerKBPerS)
}

// watchInVain opens a stream with one watch for each client, on keys that are never written.
func watchInVain(ctx context.Context, t *target, clients int, m *meter) error {
	for client := range clients {
		stream, err := pb.NewWatchClient(t.conn(client)).Watch(ctx)
		if err == nil {
			err = createWatch(stream, &pb.WatchCreateRequest{Key: otherKeyAt(client)})
		}
		if err != nil {
			return err
		}
	}
	m.start()
	return periodically(ctx, time.Second, func(context.Context) error { m.record(0); return nil })
}

// withRates is once, and also records the lightFigures.
func withRates(ctx context.Context, st *stage) error {
	if err := st.warmUp(ctx); err != nil {
		return err
	}
	if err := st.measureFor(ctx, 0); err != nil {
		return err
	}
	before, after := st.spans[0].before, st.spans[0].after
	ms := milliseconds(after.at.Sub(before.at))
	st.light = lightFigures{
		CPUMsPerS:  1e6 * (after.servers.cpuSeconds - before.servers.cpuSeconds) / ms,
		DiskKBPerS: float64(after.servers.writtenBytes-before.servers.writtenBytes) / ms,
		PeerKBPerS: float64(after.relayedBytes-before.relayedBytes) / ms,
	}
	return nil
}
