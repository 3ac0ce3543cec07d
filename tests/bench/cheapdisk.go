package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"

	"github.com/holdfastdb/holdfast/tests/internal/impair"
)

const (
	// cheapSync is how much longer each sync takes on a node's own volume.
	cheapSync       = 10 * time.Millisecond
	cheapValueBytes = 1500
	// cheapPeriod is the time between two commits of ext4's journal, and of a quiet Holdfast's database. The rows
	// measure for a multiple of it.
	cheapPeriod = 5 * time.Second

	renewedLeases, renewedTTL = 100, 10 * time.Second
	// smallClusterPerSecond is the rate of a small Kubernetes cluster's calls.
	smallClusterPerSecond = 20
)

// cheapDiskRows returns the rows that count what a few writes cost each node's disk.
func cheapDiskRows() []row {
	rows := []row{
		{
			name: "cheap-disk-5", about: "5 puts of 1.5 kB a second, at random times; each node has a volume with slow syncs",
			load: randomPuts(5), steps: afterSetup(0, 3*cheapPeriod),
		},
		{
			name: "cheap-disk-30", about: "the same with 30 a second, after 330 MB of writes",
			prepare: ageLog, load: randomPuts(30), steps: afterSetup(cheapPeriod, 2*cheapPeriod),
		},
		{
			name: "cheap-disk-150", about: "the same with 150 a second, on a new cluster",
			load: randomPuts(150), steps: afterSetup(0, cheapPeriod),
		},
		{
			name: "cheap-disk-leases", about: "100 leases that are only renewed, on such volumes",
			prepare: grantRenewed, load: renewOnly, steps: afterSetup(cheapPeriod, 4*cheapPeriod),
		},
		{
			name: "cheap-disk-control-plane", about: "20 calls a second of the row control-plane, on such volumes",
			prepare: createObjects, load: controlPlaneLoad(smallClusterPerSecond), steps: afterSetup(0, 4*cheapPeriod),
			starts: true,
		},
		{
			name: "cheap-disk-replay", about: "400 writes from the middle of -recording, at 20 a second, on such volumes",
			load: idle, steps: replayPlan{perSecond: smallClusterPerSecond, changesMax: 400}.steps, recorded: true,
		},
	}
	for i := range rows {
		r := &rows[i]
		r.clients, r.connections = len(nodeNames()), len(nodeNames())
		r.ownVolumes, r.slowSyncs, r.tmpfs, r.threeOnly = true, true, true, true
	}
	return rows
}

// randomPuts returns an open loop of puts, each at a random endpoint.
func randomPuts(perSecond int64) load {
	return func(ctx context.Context, t *target, clients int, m *meter) error {
		m.perSecond.Store(perSecond)
		return openLoop(ctx, &m.perSecond, func(random *rand.Rand, due time.Time) call {
			kv := pb.NewKVClient(t.conn(random.IntN(clients)))
			put := &pb.PutRequest{Key: keyAt(random.IntN(keys)), Value: value(random, cheapValueBytes)}
			return func(ctx context.Context) error {
				_, err := kv.Put(ctx, put)
				m.record(time.Since(due))
				return err
			}
		})
	}
}

// ageLog writes 330 MB, after which Holdfast reuses the files of its log. It ends with small values, because the
// next commit rewrites the database's last page, with any large values in it.
func ageLog(ctx context.Context, t *target) error {
	if err := putNewKeys(ctx, t, 660, 500_000, 8); err != nil {
		return err
	}
	return putNewKeys(ctx, t, 100, cheapValueBytes, 100)
}

func putNewKeys(ctx context.Context, t *target, puts, bytes, atOnce int) error {
	v := value(rand.New(rand.NewPCG(9, 0)), bytes)
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(atOnce)
	for n := range puts {
		group.Go(func() error {
			_, err := pb.NewKVClient(t.conn(n)).Put(ctx, &pb.PutRequest{Key: otherKeyAt(n), Value: v})
			return err
		})
	}
	return group.Wait()
}

func grantRenewed(ctx context.Context, t *target) error {
	ttl := func() int64 { return int64(renewedTTL / time.Second) }
	return grantMany(ctx, t, renewedLeases, renewedLeases, ttl, &meter{})
}

// renewOnly renews each lease of grantRenewed three times per TTL, as clientv3 does.
func renewOnly(ctx context.Context, t *target, _ int, m *meter) error {
	const every = renewedTTL / 3
	var streams []pb.Lease_LeaseKeepAliveClient
	for _, conn := range t.conns {
		stream, err := pb.NewLeaseClient(conn).LeaseKeepAlive(ctx)
		if err != nil {
			return err
		}
		streams = append(streams, stream)
	}
	n := 0
	return periodically(ctx, every/renewedLeases, func(context.Context) error {
		n++
		return keepAlive(streams[n%len(streams)], int64(1+n%renewedLeases), m)
	})
}

// afterSetup returns steps that keep the writes of a row's setup out of its counts. They wait for the given time, write
// out the volumes' caches, warm up, and measure for -seconds but no less than least.
func afterSetup(wait, least time.Duration) steps {
	return func(ctx context.Context, st *stage) error {
		if err := pause(ctx, wait); err != nil {
			return err
		}
		for _, volume := range st.volumes {
			if err := volume.Sync(); err != nil {
				return err
			}
		}
		st.measured = max(st.measured, least)
		return once(ctx, st)
	}
}

// checkVolumes returns an error if no volume can be mounted in the directory.
func checkVolumes(ctx context.Context, parent string) error {
	dir, err := os.MkdirTemp(parent, "holdfast-bench-")
	if err != nil {
		return err
	}
	volume, err := impair.MountVolume(ctx, filepath.Join(dir, "volume"))
	if err == nil {
		err = volume.Close()
	}
	return errors.Join(err, os.RemoveAll(dir))
}

// volumeWrites returns the counters of each volume.
func volumeWrites(volumes []*impair.Volume) ([]impair.Writes, error) {
	all := make([]impair.Writes, len(volumes))
	for i, volume := range volumes {
		var err error
		if all[i], err = volume.Writes(); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// volumeFigures are counted at the block device of each node's own volume, per node and second. They are nil for
// other rows, because zero is a result.
type volumeFigures struct {
	FlushesPerS  *float64 `json:"flushes_per_s,omitempty"`
	VolumeIOPS   *float64 `json:"volume_iops,omitempty"` // writes and flushes
	VolumeKBPerS *float64 `json:"volume_kb_per_s,omitempty"`
}

func volumeFiguresOf(spans []span) volumeFigures {
	var flushes, requests, bytes, nodeSeconds float64
	for _, s := range spans {
		for i, before := range s.before.volumes {
			after := s.after.volumes[i]
			flushes += float64(after.Flushes - before.Flushes)
			requests += float64(after.Requests - before.Requests)
			bytes += float64(after.Bytes - before.Bytes)
			nodeSeconds += s.after.at.Sub(s.before.at).Seconds()
		}
	}
	if nodeSeconds == 0 {
		return volumeFigures{}
	}
	return volumeFigures{
		FlushesPerS:  new(flushes / nodeSeconds),
		VolumeIOPS:   new(requests / nodeSeconds),
		VolumeKBPerS: new(bytes / 1e3 / nodeSeconds),
	}
}

func (f volumeFigures) describe() string {
	if f.FlushesPerS == nil {
		return ""
	}
	return fmt.Sprintf("  per node and second: %.1f flushes, %.1f IOPS, %.0f kB",
		*f.FlushesPerS, *f.VolumeIOPS, *f.VolumeKBPerS)
}

func volumeColumns() []column {
	orZero := func(figure *float64) float64 {
		if figure == nil {
			return 0
		}
		return *figure
	}
	return []column{
		{"flushes_per_s", "%.1f", func(r result) float64 { return orZero(r.FlushesPerS) }, true},
		{"volume_iops", "%.1f", func(r result) float64 { return orZero(r.VolumeIOPS) }, true},
		{"volume_kb_per_s", "%.0f", func(r result) float64 { return orZero(r.VolumeKBPerS) }, true},
	}
}
