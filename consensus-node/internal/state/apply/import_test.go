package apply_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/feature"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/migration"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
	"github.com/holdfastdb/holdfast/services/testutil"
)

func wire(t *testing.T, m proto.Message) []byte {
	t.Helper()
	data, err := proto.Marshal(m)
	require.NoError(t, err)
	return data
}

// importer sends steps to a node as root.
type importer struct {
	*node
	t        *testing.T
	claim    *migrationv1.Claim
	sequence uint64
}

func newImporter(t *testing.T) *importer {
	t.Helper()
	im := &importer{node: newNode(), t: t}
	require.NoError(t, im.take(false))
	return im
}

func (im *importer) command(c *journalv1.Command) error {
	c.User, c.AuthRevision = "root", im.m.View().Auth.Revision()
	return im.apply(im.t, &journalv1.Entry{Version: uint32(feature.Of(c)), Commands: []*journalv1.Command{c}}).Outcomes[0].Err
}

func (im *importer) raw(r *migrationv1.ImportRequest) error {
	return im.command(&journalv1.Command{Command: &journalv1.Command_ImportStep{ImportStep: wire(im.t, r)}})
}

func (im *importer) take(reopen bool) error {
	generation := im.m.View().Import.GetClaim().GetGeneration() + 1
	claim := &migrationv1.Claim{Generation: generation, Token: 100 + generation}
	err := im.raw(&migrationv1.ImportRequest{Claim: claim, Step: &migrationv1.ImportRequest_Take{Take: &migrationv1.Take{SourceClusterId: 9, Reopen: reopen}}})
	if err == nil {
		im.claim, im.sequence = claim, 0
	}
	return err
}

// step sends a step twice, as after a lost response.
func (im *importer) step(r *migrationv1.ImportRequest) error {
	r.Claim, r.Sequence = im.claim, im.sequence+1
	err := im.raw(r)
	if err == nil {
		im.sequence++
		require.NoError(im.t, im.raw(r))
	}
	return err
}

func (im *importer) part(data []byte, first, last bool) error {
	return im.step(&migrationv1.ImportRequest{Step: &migrationv1.ImportRequest_Part{Part: &migrationv1.Part{Data: data, First: first, Last: last}}})
}

func (im *importer) send(c *migrationv1.Changes) error { return im.part(wire(im.t, c), true, true) }

func (im *importer) finish(revision int64) error {
	return im.step(&migrationv1.ImportRequest{Step: &migrationv1.ImportRequest_Finish{Finish: &migrationv1.Finish{Revision: revision}}})
}

func (im *importer) put() error {
	return im.command(&journalv1.Command{Command: &journalv1.Command_Put{Put: wire(im.t, &pb.PutRequest{Key: []byte("k")})}})
}

func putAt(revision int64) *migrationv1.Revision {
	return &migrationv1.Revision{Revision: revision, Changes: []*migrationv1.KeyChange{{Key: fmt.Append(nil, revision), CreateRevision: revision, Version: 1}}}
}

// storedRevisions returns a node's key bucket.
func storedRevisions(t *testing.T, n *node) (all []*migrationv1.Revision) {
	t.Helper()
	for _, row := range n.db.revs {
		if len(all) == 0 || all[len(all)-1].GetRevision() != row.rev.Main {
			all = append(all, &migrationv1.Revision{Revision: row.rev.Main})
		}
		kv, err := n.db.Value(row.rev)
		require.NoError(t, err)
		last := all[len(all)-1]
		last.Changes = append(last.Changes, &migrationv1.KeyChange{
			SubRevision: row.rev.Sub, Key: kv.Key, Deleted: row.tombstone, Value: kv.Value, CreateRevision: kv.CreateRevision, Version: kv.Version, Lease: kv.Lease,
		})
	}
	return all
}

// A random history is copied in random batches and parts, with restarts and compaction steps in between.
func TestImportReproducesTheSource(t *testing.T) {
	s := testutil.Seed(t)
	for round := range uint64(4) {
		g, source, im := &generator{Rand: rand.New(rand.NewPCG(s, round))}, newNode(), newImporter(t)
		for range 200 {
			source.apply(t, g.entry(source.m.View()))
		}
		source.compactAll(t)
		want := source.m.View()
		for rest := storedRevisions(t, source); ; {
			n := min(g.IntN(5), len(rest))
			c := &migrationv1.Changes{BaseRevision: want.KV.CompactRevision(), Revisions: rest[:n], BaseComplete: n == len(rest)}
			if rest = rest[n:]; n > 0 && c.GetRevisions()[n-1].GetRevision() > c.GetBaseRevision() {
				c.BaseComplete = true
			}
			data := wire(t, c)
			cut := g.IntN(len(data) + 1)
			require.NoError(t, im.part(data[:cut], true, false))
			if im.compact(t, 3); g.IntN(4) == 0 {
				im.restart(t)
			}
			require.NoError(t, im.part(data[cut:], false, true))
			if len(rest) == 0 {
				break
			}
		}
		im.compactAll(t)
		got := im.m.View()
		require.Equal(t, source.db.revs, im.db.revs)
		require.Equal(t, [2]int64{want.KV.Revision(), want.KV.Keys()}, [2]int64{got.KV.Revision(), got.KV.Keys()})
		leases, _ := want.Leases.Page(0, want.Leases.Len())
		for _, l := range leases {
			require.Equal(t, want.Leases.Keys(l.ID), got.Leases.Keys(l.ID))
		}
		im.restart(t)
	}
}

func TestInvalidImportStepsChangeNothing(t *testing.T) {
	im := newImporter(t)
	require.NoError(t, im.send(&migrationv1.Changes{Revisions: []*migrationv1.Revision{putAt(2)}}))
	revisions := func(r ...*migrationv1.Revision) *migrationv1.Changes { return &migrationv1.Changes{Revisions: r} }
	change := func(c *migrationv1.KeyChange) *migrationv1.Changes {
		return revisions(putAt(3), &migrationv1.Revision{Revision: 4, Changes: []*migrationv1.KeyChange{c}})
	}
	key := []byte("k")
	for name, c := range map[string]*migrationv1.Changes{
		"gap":              revisions(putAt(4)),
		"repeat":           revisions(putAt(2)),
		"empty revision":   revisions(&migrationv1.Revision{Revision: 3}),
		"no key":           change(&migrationv1.KeyChange{CreateRevision: 4, Version: 1}),
		"no version":       change(&migrationv1.KeyChange{Key: key, CreateRevision: 4}),
		"huge version":     change(&migrationv1.KeyChange{Key: key, CreateRevision: 4, Version: 1<<63 - 1}),
		"created later":    change(&migrationv1.KeyChange{Key: key, CreateRevision: 5, Version: 1}),
		"sub revision":     change(&migrationv1.KeyChange{Key: key, SubRevision: 1, Deleted: true}),
		"incomplete base":  {BaseRevision: 9, Revisions: []*migrationv1.Revision{putAt(10)}},
		"huge base":        {BaseRevision: 1<<63 - 1, BaseComplete: true},
		"future compact":   {CompactRevision: 3},
		"lease 0":          {GrantedLeases: []*migrationv1.Lease{{TtlS: 5}}},
		"no TTL":           {GrantedLeases: []*migrationv1.Lease{{Id: 5}}},
		"nameless user":    {Auth: &migrationv1.Auth{Users: [][]byte{nil}}},
		"undecodable role": {Auth: &migrationv1.Auth{Roles: [][]byte{{0xff}}}},
		"no root":          {Auth: &migrationv1.Auth{Enabled: true}},
	} {
		require.Equal(t, codes.InvalidArgument, status.Code(im.send(c)), name)
	}
	for _, err := range []error{
		im.part([]byte{0xff}, true, true), im.part(nil, false, true), im.part(make([]byte, migration.PartBytesMax+1), true, false),
		im.finish(3), im.raw(&migrationv1.ImportRequest{}),
	} {
		require.Equal(t, codes.InvalidArgument, status.Code(err))
	}
	require.Len(t, im.db.revs, 1)
	require.EqualValues(t, 2, im.m.View().KV.Revision())
	require.EqualValues(t, 1, im.m.View().Import.GetSequence())

	require.NoError(t, im.send(&migrationv1.Changes{BaseRevision: 9}))
	require.Equal(t, codes.InvalidArgument, status.Code(im.finish(2)), "the key space is incomplete")
}

func TestImportClosesAndOpensTheCluster(t *testing.T) {
	im := newImporter(t)
	require.Equal(t, feature.Import, im.m.View().Level)
	require.NoError(t, im.send(&migrationv1.Changes{Revisions: []*migrationv1.Revision{putAt(2)}, GrantedLeases: []*migrationv1.Lease{{Id: 1, TtlS: 5}}}))
	im.restart(t)
	require.Equal(t, migration.ErrImporting, im.put())
	require.Equal(t, migration.ErrImporting, im.command(&journalv1.Command{Command: &journalv1.Command_LeaseExpire{LeaseExpire: &journalv1.LeaseExpire{Ids: []int64{1}}}}))
	require.NoError(t, im.command(&journalv1.Command{Command: &journalv1.Command_ViewChange{ViewChange: &journalv1.ViewChange{FromEpoch: 1}}}))
	require.True(t, im.m.View().Leases.Cluster().GetExpiryPaused())

	earlier := *im
	require.NoError(t, im.take(false))
	require.Equal(t, migration.ErrClaim, earlier.finish(2))
	alarm := func(action pb.AlarmRequest_AlarmAction) {
		require.NoError(t, im.command(&journalv1.Command{Command: &journalv1.Command_Alarm{Alarm: wire(t, &pb.AlarmRequest{Action: action, Alarm: pb.AlarmType_NOSPACE})}}))
	}
	alarm(pb.AlarmRequest_ACTIVATE)
	require.Equal(t, rpctypes.ErrGRPCNoSpace, im.finish(2))
	require.NoError(t, im.take(false))
	alarm(pb.AlarmRequest_DEACTIVATE)

	require.NoError(t, im.finish(2))
	view := im.m.View().Leases.Cluster()
	require.False(t, view.GetExpiryPaused())
	require.EqualValues(t, 4, view.GetEpoch(), "a skipped epoch restarts the timers")
	require.Equal(t, migration.ErrClaim, im.send(&migrationv1.Changes{}))
	require.Equal(t, migration.ErrClaim, im.take(false))
	require.NoError(t, im.take(true))
	require.Equal(t, migration.ErrImporting, im.put())
}

func TestImportKeepsWhatClientsWrote(t *testing.T) {
	for name, write := range map[string]func() *journalv1.Command{
		"key": func() *journalv1.Command {
			return &journalv1.Command{Command: &journalv1.Command_Put{Put: wire(t, &pb.PutRequest{Key: []byte("k")})}}
		},
		"lease": func() *journalv1.Command {
			return &journalv1.Command{Command: &journalv1.Command_LeaseGrant{LeaseGrant: wire(t, &pb.LeaseGrantRequest{ID: 1, TTL: 5})}}
		},
		"role": func() *journalv1.Command {
			return &journalv1.Command{Command: &journalv1.Command_Auth{Auth: wire(t, &pb.InternalRaftRequest{AuthRoleAdd: &pb.AuthRoleAddRequest{Name: "r"}})}}
		},
	} {
		used, migrated := &importer{node: newNode(), t: t}, newImporter(t)
		require.NoError(t, migrated.finish(1))
		for _, im := range []*importer{used, migrated} {
			require.NoError(t, im.command(write()))
			im.restart(t)
			require.Equal(t, codes.FailedPrecondition, status.Code(im.take(true)), name)
			require.NoError(t, im.put())
		}
	}
}

func TestImportedAuthVersionGrows(t *testing.T) {
	im := newImporter(t)
	user := func(name, password string) []byte {
		return wire(t, &authpb.User{Name: []byte(name), Password: []byte(password), Roles: []string{"root"}})
	}
	root := user("root", "a")
	for _, c := range []struct {
		auth     *migrationv1.Auth
		revision uint64
	}{
		{&migrationv1.Auth{Revision: 7, Users: [][]byte{root, user("app", "a")}}, 7},
		{&migrationv1.Auth{Revision: 7, Users: [][]byte{root, user("app", "a")}, Enabled: true}, 7},
		{&migrationv1.Auth{Revision: 3, Users: [][]byte{root, user("app", "b")}, Enabled: true}, 8},
		{&migrationv1.Auth{Revision: 4, Users: [][]byte{root}, Enabled: true}, 9},
		{&migrationv1.Auth{Revision: 5, Users: [][]byte{root}}, 10},
	} {
		before := im.m.View().Auth.Version()
		require.NoError(t, im.send(&migrationv1.Changes{Auth: c.auth}))
		restored, err := apply.Restore(im.db)
		require.NoError(t, err)
		for _, m := range []*apply.Machine{im.m, restored} {
			got := m.View().Auth
			require.Greater(t, got.Version(), before)
			require.Equal(t, c.revision, got.Revision())
			require.Equal(t, c.auth.GetEnabled(), got.Enabled())
			require.Len(t, got.UserNames(), len(c.auth.GetUsers()))
			since, _ := got.Since("root")
			require.EqualValues(t, 7, since, "an unchanged password keeps its tokens")
		}
	}
}
