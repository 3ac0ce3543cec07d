package hub_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	feedv1 "github.com/holdfastdb/holdfast/proto/holdfast/feed/v1"
	watchv1 "github.com/holdfastdb/holdfast/proto/holdfast/watch/v1"
	"github.com/holdfastdb/holdfast/watch-hub/internal/egress"
	"github.com/holdfastdb/holdfast/watch-hub/internal/hub"
	"github.com/holdfastdb/holdfast/watch-hub/internal/window"
)

const (
	// mib stands for a MiB, in values and in bounds.
	mib         = 32 << 10
	deletedKeys = 1000
)

// However large previous values are, memory and deliveries are bounded, each event has its value, and few are fetched again.
func TestLargePreviousValues(t *testing.T) {
	for name, d := range map[string]deletions{
		"sweep":                       {},
		"sweep, a watch for each":     {each: true},
		"sweep, values in the window": {known: true},
		"history":                     {old: true},
		"history, a watch for each":   {old: true, each: true},
		"live":                        {live: deletedKeys},
		"live, one by one":            {live: 1},
		"live, a watch for each":      {live: deletedKeys, each: true},
		"live, values in the window":  {live: deletedKeys, known: true},
	} {
		t.Run(name, func(t *testing.T) {
			d.run(t, mib)
			t.Logf("delivery %d MiB, memory %d MiB, %d values fetched", d.largest/mib, d.memory/mib, d.fetched)
			require.Less(t, d.largest, 48*mib)
			require.Less(t, d.memory, 128*mib) // with a full queue, and events and watches, which are not to scale
			most := deletedKeys * 11 / 10
			if d.each { // each learns for itself
				most = 3 * deletedKeys
			}
			require.LessOrEqual(t, d.fetched, most)
		})
	}
}

// Small values are asked for once, in full requests, and so are those of one revision, however large it is.
func TestPreviousValuesThatAreFetchedOnce(t *testing.T) {
	for name, d := range map[string]deletions{"sweep": {}, "history": {old: true}, "live": {live: deletedKeys}} {
		t.Run(name, func(t *testing.T) {
			small, whole := d, d
			small.run(t, 100)
			require.Equal(t, []int{deletedKeys, 2, 1}, []int{small.fetched, small.requests, small.deliveries})
			whole.atOnce = true
			whole.run(t, mib)
			require.Equal(t, []int{deletedKeys, 1}, []int{whole.fetched, whole.deliveries})
		})
	}
}

// deletions is keys that are deleted, and watched with previous values by a proxy that reads only when the hub has nothing else to do.
type deletions struct {
	live   int64 // revisions in a message; 0: the watches come afterwards
	old    bool  // the deletions are older than the window
	known  bool  // the values are in the window
	each   bool  // a watch for each key
	atOnce bool  // in one revision

	largest, memory, fetched, requests, deliveries, events int

	valueBytes int
	cluster    *cluster
	core       *hub.Core
	queue      *egress.Queue
	regs       []*watchv1.Registration // by id
	lookups    [][]*consensusv1.KeyAt
}

func (d *deletions) run(t *testing.T, valueBytes int) {
	t.Helper()
	d.valueBytes = valueBytes
	d.begin()
	before := liveBytes()
	for round := 0; d.events < deletedKeys; round++ {
		require.Less(t, round, 10*deletedKeys, "%d events: %s", d.events, hub.Places(d.core))
		for d.core.Work() {
		}
		effects := d.core.Take()
		for _, effect := range effects {
			switch effect := effect.(type) {
			case hub.LookUp:
				d.lookups = append(d.lookups, effect.Keys)
			case hub.StartHistory:
				d.core.History(effect.Scan, d.cluster.message(1, 1, effect.After, effect.UpTo))
			}
		}
		if round%16 == 8 {
			d.memory = max(d.memory, liveBytes()-before)
		}
		if len(d.lookups) > 0 {
			d.answer()
		} else if len(effects) == 0 {
			d.read(t)
		}
	}
}

func (d *deletions) begin() {
	limits := hub.DefaultLimits()
	limits.HeldBytes = 16 * mib
	d.core = hub.New(hub.Config{ClusterID: clusterID, WindowBytes: 1 << 30, Limits: limits, Follower: window.DefaultLimits()})
	// The queue splits no delivery, so the proxy sees them as the core has built them.
	d.cluster, d.queue = newCluster(), egress.New(egress.Limits{QueueBytes: 32 * mib, ResponseBytes: 1 << 30, ResponseEntries: 1})
	d.core.Open(1, d.queue)
	keys, value := make([]string, deletedKeys), make([]byte, d.valueBytes)
	for i := range keys {
		keys[i] = fmt.Sprint("-k", i)
		d.cluster.write(keys[i][1:])
		d.cluster.revisions[i].Events[0].Kv = value
	}
	if d.atOnce {
		d.cluster.write(keys...)
	} else {
		for _, key := range keys {
			d.cluster.write(key)
		}
	}
	head := d.cluster.head()
	base, position := int64(deletedKeys), head
	if d.known {
		base = 0
	} else if d.old {
		base = head
	}
	if d.live > 0 {
		position = deletedKeys
	}
	d.core.Receive(d.cluster.message(1, 1, base, position))
	if d.each {
		for _, key := range keys {
			d.register([]byte(key[1:]), nil, deletedKeys+1)
		}
	} else {
		d.register([]byte("k"), []byte("l"), deletedKeys+1)
	}
	for ; position < head; position += d.live {
		d.core.Receive(d.cluster.message(1, 1, position, min(position+d.live, head)))
	}
}

func (d *deletions) register(key, end []byte, next int64) {
	r := &watchv1.Registration{Id: uint64(len(d.regs)), Key: key, RangeEnd: end, NextRevision: next, PreviousKv: true}
	d.regs = append(d.regs, r)
	d.core.Register(1, r)
}

// answer gives as many values as a node does at a time, for each look-up in turn.
func (d *deletions) answer() {
	keys := d.core.Wanted(d.lookups[0])
	d.lookups = d.lookups[1:]
	if len(keys) == 0 {
		return
	}
	kvs := make([][]byte, min(len(keys), 4*mib/d.valueBytes))
	for i := range kvs {
		kvs[i] = make([]byte, d.valueBytes)
	}
	d.requests++
	d.fetched += len(kvs)
	d.core.Values(keys[:len(kvs)], kvs)
	d.lookups = append(d.lookups, keys[len(kvs):])
}

func (d *deletions) read(t *testing.T) {
	t.Helper()
	response, relieved := d.queue.Take()
	if relieved {
		d.core.Relieved(1)
	}
	for _, delivery := range response.GetDeliveries() {
		d.deliveries++
		d.largest = max(d.largest, delivery.SizeVT())
		for _, r := range delivery.GetRevisions() {
			d.got(t, d.regs[delivery.GetRegistrations()[0]], r)
		}
	}
	for _, ended := range response.GetEnded() {
		require.Equal(t, hub.ReasonOverflow, ended.GetReason())
		r := d.regs[ended.GetId()]
		d.register(r.GetKey(), r.GetRangeEnd(), r.GetNextRevision())
	}
}

func (d *deletions) got(t *testing.T, reg *watchv1.Registration, r *feedv1.Revision) {
	t.Helper()
	require.GreaterOrEqual(t, r.GetRevision(), reg.GetNextRevision())
	reg.NextRevision = r.GetRevision() + 1
	for _, e := range r.GetEvents() {
		require.Len(t, e.GetPreviousKv(), d.valueBytes)
		d.events++
	}
}
