package store

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/auth"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/feature"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// users changes the auth state of a history.
type users struct {
	h     *history
	table *auth.Table
}

// withAuth enables auth, with root as the only user.
func withAuth(h *history) users {
	u := users{h, auth.New()}
	u.add(auth.Root)
	u.change(&pb.InternalRaftRequest{AuthEnable: &pb.AuthEnableRequest{}})
	return u
}

func (u users) change(request *pb.InternalRaftRequest) {
	b := Batch{
		Rows: []Row{{Bucket: schema.OwnMeta, Key: []byte(schema.OwnMetaFormat), Value: feature.Compression.Row()}},
	}
	_, err := u.table.Change(request, nil, &b)
	require.NoError(u.h.t, err)
	u.h.apply(b)
}

// add adds a user that may read and write the keys with the given prefixes.
func (u users) add(name string, prefixes ...string) {
	u.change(&pb.InternalRaftRequest{AuthUserAdd: &pb.AuthUserAddRequest{Name: name, Options: &authpb.UserAddOptions{NoPassword: true}}})
	u.change(&pb.InternalRaftRequest{AuthRoleAdd: &pb.AuthRoleAddRequest{Name: name}})
	u.change(&pb.InternalRaftRequest{AuthUserGrantRole: &pb.AuthUserGrantRoleRequest{User: name, Role: name}})
	for _, prefix := range prefixes {
		permission := &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: []byte(prefix), RangeEnd: []byte(prefix + "~")}
		u.change(&pb.InternalRaftRequest{AuthRoleGrantPermission: &pb.AuthRoleGrantPermissionRequest{Name: name, Perm: permission}})
	}
}

// The values are random, so only a base can shrink them.
func TestValuesWithOtherReadersShareNoBase(t *testing.T) {
	for name, start := range map[string]string{"short keys": "/", "keys that differ late": strings.Repeat("/", 300)} {
		t.Run(name, func(t *testing.T) {
			h, secret := newHistory(t, compressing()), randomText(newRand(t), 2000)
			withAuth(h).add("tenant", start+"b/")
			h.put(start+"a/db", secret)
			h.put(start+"b/x", secret)
			h.flush()
			require.Zero(t, h.store.Saved(), "a commit")
			share, err := h.store.EstimateCompression()
			require.NoError(t, err)
			require.InDelta(t, 1, share, 0, "the estimate")
			require.NoError(t, h.store.Defragment(t.Context()))
			require.Zero(t, h.store.Saved(), "a defragmentation")
		})
	}
}

func TestRewritingSeparatesValuesWhoseReadersHaveChanged(t *testing.T) {
	for how, rewrite := range rewrites {
		t.Run(how, func(t *testing.T) {
			h, secret := newHistory(t, compressing()), randomText(newRand(t), 2000)
			u := withAuth(h)
			h.put("/a/db", secret)
			h.put("/b/x", secret)
			h.flush()
			require.Positive(t, h.store.Saved())
			u.add("tenant", "/b/")
			require.Zero(t, rewrite(h).Saved())
		})
	}
}

func TestANewReaderCannotGuessACompactedBase(t *testing.T) {
	rng := newRand(t)
	h, shared, secret := newHistory(t, compressing()), randomText(rng, 2000), randomText(rng, 2000)
	u := withAuth(h)
	h.put("/b/", shared+secret)
	for i := range 10 {
		h.put(fmt.Sprint("/b/", i), shared)
	}
	h.remove("/b/")
	h.compact()
	u.add("tenant", "/b/")
	before := h.store.Saved()
	h.put("/b/x", secret)
	h.flush()
	require.Equal(t, before, h.store.Saved())
}

func TestOneUserKeepsTheRatio(t *testing.T) {
	seed := newRand(t).Uint64()
	saved := func(prepare func(*history)) int64 {
		h, value := newHistory(t, compressing()), siblings(rand.New(rand.NewPCG(seed, 0)))
		prepare(h)
		for i := range 500 {
			h.put(fmt.Sprint("/registry/", i%7, "/", i%50), value())
		}
		h.flush()
		return h.store.Saved()
	}
	require.Equal(t, saved(func(*history) {}), saved(func(h *history) { withAuth(h).add("apiserver", "/registry/") }))
}

// grantedWriteOnly returns a history whose values need their bases, one of which is compacted, and may no
// longer have any.
func grantedWriteOnly(t *testing.T, opts Options) *history {
	t.Helper()
	h, rng := newHistory(t, opts), newRand(t)
	u := withAuth(h)
	for _, prefix := range []string{"/a/", "/b/"} {
		shared := randomText(rng, 5000)
		for i := range 300 {
			h.put(fmt.Sprint(prefix, i), shared)
		}
	}
	h.flush()
	h.remove("/a/0")
	h.compact()
	u.add("writer")
	u.change(&pb.InternalRaftRequest{AuthRoleGrantPermission: &pb.AuthRoleGrantPermissionRequest{
		Name: "writer", Perm: &authpb.Permission{PermType: authpb.Permission_WRITE, Key: []byte("/"), RangeEnd: []byte("0")},
	}})
	h.flush()
	return h
}

func TestAGrantDoesNotEnlargeAnImport(t *testing.T) {
	h := grantedWriteOnly(t, compressing())
	source, want := h.store, h.content()
	h.store = h.imported()
	require.InDelta(t, source.SizeInUse(), h.store.SizeInUse(), float64(2*os.Getpagesize()), "pages split differently")
	require.Equal(t, source.Saved(), h.store.Saved())
	require.Equal(t, want, h.content())
	require.NoError(t, h.store.verifyCurrent(t.Context()))
}

func TestADefragmentationStopsWhenItsCopyMayNotGrow(t *testing.T) {
	opts, full := compressing(), errors.New("full")
	opts.CheckCopy = func(size, more int64) error {
		require.Less(t, size, int64(1<<20))
		if size+more > 1<<20 {
			return full
		}
		return nil
	}
	h := grantedWriteOnly(t, opts)
	want := h.content()
	require.ErrorIs(t, h.store.Defragment(t.Context()), full)
	require.NoFileExists(t, h.store.path+copySuffix)
	require.Equal(t, want, h.content())
}
