package backup

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

var (
	seedFlag     = flag.Uint64("seed", 0, "seed of the histories; 0 takes HOLDFAST_SEED, else 1, or a new one with -duration")
	durationFlag = flag.Duration("duration", 0, "keep testing new histories for this long")
)

// Restoring revision R equals reading the live cluster at R, whatever was killed meanwhile.
func TestPropertyRestoreEqualsLiveCluster(t *testing.T) {
	t.Parallel()
	first := framework.Seed(t, *seedFlag)
	for name, start := range map[string]func(testing.TB, framework.Options) *framework.Cluster{"holdfast": framework.Standalone, "etcd": framework.Etcd} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for seed, end := first, time.Now().Add(*durationFlag); seed == first || time.Now().Before(end) && !t.Failed(); seed++ {
				t.Run(fmt.Sprint("seed-", seed), func(t *testing.T) {
					h := &history{T: t, Rand: rand.New(rand.NewPCG(seed, 0)), cluster: start(t, quickPasswords()), polled: name == "etcd"}
					h.run()
					h.check()
				})
			}
		})
	}
}

// history makes random changes and faults, and records the live state at each revision.
type history struct {
	*testing.T
	*rand.Rand
	cluster *framework.Cluster
	client  *clientv3.Client
	store   *s3Server
	backup  *instance
	// polled is set for a source without a changelog.
	polled bool

	now  state
	seen []observation
	// stored counts the observations that are known to be in the bucket. lost is set from a restart of
	// the member, which empties its changelog, until the backup has caught up.
	stored int
	lost   bool
}

type observation struct {
	state
	// exact is unset where the docs promise only the keys and the existence of their leases.
	exact bool
}

func (h *history) startBackup() {
	h.backup = startBackup(h.T, h.cluster, h.store.url, "--snapshot-interval=700ms")
}

func (h *history) run() {
	h.client, h.store = h.cluster.Client(h.T), newS3(h.T)
	h.startBackup()
	h.catchUp()
	h.now = liveState(h.T, h.client)
	faults := []func(){h.killBackup, h.killBackup, h.killMember, h.failStore, h.loseResponse, h.compact, h.catchUp, h.catchUp}
	h.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
	for _, fault := range faults {
		h.changes()
		fault()
	}
	h.changes()
	h.backup.awaitRestorable(h.T, h.store.url, h.now)
	h.backup.stop(h.T)
}

func (h *history) catchUp() {
	h.backup.catchUp(h.T)
	h.stored, h.lost = len(h.seen), false
}

func (h *history) killBackup() {
	h.backup.Kill()
	h.changes()
	h.startBackup()
}

func (h *history) killMember() {
	h.cluster.Kill(h.T, "s1", syscall.SIGKILL)
	h.cluster.Start(h.T, "s1")
	h.client, h.lost = h.cluster.Client(h.T), true
	for i := h.stored; i < len(h.seen); i++ {
		h.seen[i].exact = false
	}
}

func (h *history) failStore() {
	before := h.store.failed.Load()
	h.store.down.Store(true)
	h.changes()
	h.backup.await(h.T, "it met the outage", func() bool { return h.store.failed.Load() > before })
	h.store.down.Store(false)
}

func (h *history) loseResponse() { h.store.forgetful.Store(true) }

func (h *history) compact() {
	h.catchUp()
	ok(h.client.Compact(bounded(h.T), h.now.Revision))(h.T)
}

// changes makes a few changes, the last of which is a revision.
func (h *history) changes() {
	for range 10 {
		[]func(){h.put, h.put, h.txn, h.delete, h.grant, h.grant, h.revoke, h.changeUser, h.changeRole}[h.IntN(9)]()
		h.observe()
	}
	h.put()
	h.observe()
}

func (h *history) observe() {
	previous := h.now.Revision
	if h.now = liveState(h.T, h.client); h.now.Revision > previous {
		h.seen = append(h.seen, observation{h.now, !h.polled && !h.lost})
	}
}

func (h *history) key() string { return fmt.Sprintf("/%d/%d", h.IntN(3), h.IntN(4)) }

// lease returns an existing lease, or none.
func (h *history) lease() clientv3.LeaseID {
	ids := append(slices.Sorted(maps.Keys(h.now.Leases)), 0)
	return clientv3.LeaseID(ids[h.IntN(len(ids))])
}

func (h *history) put() {
	put(h.T, h.client, h.key(), fmt.Sprint(h.Uint64())[:h.IntN(8)], clientv3.WithLease(h.lease()))
}

func (h *history) txn() {
	ops := []clientv3.Op{clientv3.OpDelete("/0/", clientv3.WithPrefix()), clientv3.OpPut("/2/t", "x"), clientv3.OpPut("/1/\xff\x00", "", clientv3.WithLease(h.lease()))}
	h.Shuffle(len(ops), func(i, j int) { ops[i], ops[j] = ops[j], ops[i] })
	ok(h.client.Txn(bounded(h.T)).Then(ops...).Commit())(h.T)
}

func (h *history) delete() {
	ok(h.client.Delete(bounded(h.T), h.key()[:2+h.IntN(3)], clientv3.WithPrefix()))(h.T)
}

// grant draws from few IDs, so that an ID comes back with another TTL. Polling cannot see that.
func (h *history) grant() {
	id := int64(h.IntN(6) - 2)
	if h.polled {
		id = h.Int64()
	}
	if id != 0 && h.now.Leases[id] == 0 {
		ok(clientv3.RetryLeaseClient(h.client).LeaseGrant(bounded(h.T), &pb.LeaseGrantRequest{ID: id, TTL: int64(1000 + h.IntN(1000))}))(h.T)
	}
}

func (h *history) revoke() {
	if id := h.lease(); id != 0 {
		ok(h.client.Revoke(bounded(h.T), id))(h.T)
	}
}

func (h *history) changeUser() {
	ctx, name := bounded(h.T), fmt.Sprint("user", h.IntN(2))
	roles := slices.Sorted(maps.Keys(h.now.Roles))
	switch _, exists := h.now.Users[name]; {
	case !exists:
		ok(h.client.UserAdd(ctx, name, "password"))(h.T)
	case len(roles) > 0 && h.IntN(2) == 0:
		ok(h.client.UserGrantRole(ctx, name, roles[h.IntN(len(roles))]))(h.T)
	default:
		ok(h.client.UserDelete(ctx, name))(h.T)
	}
}

func (h *history) changeRole() {
	ctx, name := bounded(h.T), fmt.Sprint("role", h.IntN(2))
	switch _, exists := h.now.Roles[name]; {
	case !exists:
		ok(h.client.RoleAdd(ctx, name))(h.T)
	case h.IntN(3) > 0:
		ok(h.client.RoleGrantPermission(ctx, name, h.key(), "", clientv3.PermissionType(h.IntN(3))))(h.T)
	default:
		ok(h.client.RoleDelete(ctx, name))(h.T)
	}
}

func (h *history) check() {
	ranges := list(h.T, h.store.url)
	require.Len(h.T, ranges, 1, "no fault may leave a gap")
	require.Equal(h.T, [2]int64{1, h.now.Revision}, [2]int64{ranges[0].First, ranges[0].Last})
	require.Contains(h.T, succeeds(h.T, "verify", "--from", h.store.url, endpoints(h.cluster)), "The cluster has the same hash")
	for _, want := range h.seen {
		got := fileState(h.T, restore(h.T, h.store.url, atRevision(want.Revision)))
		for key, k := range got.Keys {
			require.True(h.T, k.Lease == 0 || got.Leases[k.Lease] > 0, "revision %d: the lease of %q is missing", want.Revision, key)
		}
		if !want.exact {
			got.Leases, got.Users, got.Roles = want.Leases, want.Users, want.Roles
		}
		require.Equal(h.T, want.state, got)
	}
}
