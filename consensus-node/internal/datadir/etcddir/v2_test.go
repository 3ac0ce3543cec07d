package etcddir

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir/etcdwal/etcdwaltest"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/services/data/schema"
)

// oldDatabase returns a directory of a cluster version whose database lists the members 1 to n, and
// the member 5 as removed.
func oldDatabase(t *testing.T, version string, index, n uint64) string {
	t.Helper()
	dir := etcdDatabase(t, index, n)
	db, err := bbolt.Open(filepath.Join(snapDirOf(dir), "db"), 0o600, &bbolt.Options{NoSync: true})
	require.NoError(t, err)
	require.NoError(t, errors.Join(db.Update(func(tx *bbolt.Tx) error {
		cluster, err := tx.CreateBucket([]byte(schema.Cluster))
		require.NoError(t, err)
		removed, err := tx.CreateBucket([]byte(schema.MembersRemoved))
		require.NoError(t, err)
		return errors.Join(cluster.Put([]byte(member.VersionKey), []byte(version)), removed.Put(member.RowKey(5), []byte(member.RemovedValue)))
	}), db.Close()))
	return dir
}

// storeOf encodes a v2 store with the given members, and "path=value" pairs.
func storeOf(t *testing.T, members []uint64, pairs ...string) []byte {
	t.Helper()
	type node struct {
		Path, Value string
		Children    map[string]*node
	}
	for _, id := range members {
		pairs = append(pairs, fmt.Sprintf(`/0/members/%x/raftAttributes={"peerURLs":["http://new:%d"]}`, id, id))
	}
	root := &node{Path: "/"}
	for _, pair := range pairs {
		key, value, _ := strings.Cut(pair, "=")
		at := root
		for name := range strings.SplitSeq(key[1:], "/") {
			if at.Children == nil {
				at.Children = map[string]*node{}
			}
			if at.Children[name] == nil {
				at.Children[name] = &node{Path: path.Join(at.Path, name)}
			}
			at = at.Children[name]
		}
		at.Value = value
	}
	data, err := json.Marshal(map[string]any{"Root": root})
	require.NoError(t, err)
	return data
}

// numbers are the numeric fields of a v2 request by their number in etcd 3.4's Request.
type numbers map[protowire.Number]uint64

func v2(method, key, value string, fields numbers) proto.Message {
	data := protowire.AppendVarint(protowire.AppendTag(nil, 1, protowire.VarintType), 77)
	for i, text := range []string{method, key, value} {
		data = protowire.AppendString(protowire.AppendTag(data, protowire.Number(i+2), protowire.BytesType), text)
	}
	for number, n := range fields {
		data = protowire.AppendVarint(protowire.AppendTag(data, number, protowire.VarintType), n)
	}
	request := &emptypb.Empty{}
	request.ProtoReflect().SetUnknown(data)
	return request
}

func change(kind raftpb.ConfChangeType, id uint64) *raftpb.ConfChange {
	return &raftpb.ConfChange{Type: &kind, NodeId: &id, Context: fmt.Appendf(nil, `{"id":%d,"peerURLs":["http://new:%d"]}`, id, id)}
}

// restoredBy34 writes the snapshot file of etcdctl 3.4 and returns its WAL.
func restoredBy34(t *testing.T, dir string, members []uint64, pairs ...string) *etcdwaltest.WAL {
	t.Helper()
	w, n := etcdwaltest.New(t), uint64(len(members))
	for i, id := range members {
		w.Entry(uint64(i+1), 1, change(raftpb.ConfChangeAddNode, id))
	}
	return w.State(1, n).Snapshot(n, 1).SnapshotFile(snapDirOf(dir), n, 1, storeOf(t, members, pairs...))
}

func membersOf(state *apply.View) (all []string) {
	for _, m := range state.Members.Members() {
		all = append(all, fmt.Sprintf("%x %s %v learner=%t", m.ID, m.Name, m.PeerURLs, m.Learner))
	}
	return all
}

func TestMembersComeFromTheV2Store(t *testing.T) {
	for _, version := range []string{"3.4.0", "3.5.0"} {
		for index := uint64(2); index <= 8; index++ { // the result does not depend on what the database has
			dir := oldDatabase(t, version, index, 3)
			state, log := migrated(t, dir, restoredBy34(t, dir, []uint64{1, 5}, "/0/removed_members/f=").
				Entry(3, 2, v2("PUT", "/0/members/1/attributes", `{"name":"one"}`, nil)).
				Entry(4, 2, v2("PUT", "/0/version", version, nil)).
				Entry(5, 2, change(raftpb.ConfChangeAddNode, 6)).
				Entry(6, 2, change(raftpb.ConfChangeRemoveNode, 6)).
				Entry(7, 2, change(raftpb.ConfChangeAddNode, 6)). // rejected
				Entry(8, 2, change(raftpb.ConfChangeAddLearnerNode, 7)).State(2, 8))
			require.Equal(t, []string{"1 one [http://new:1] learner=false", "5  [http://new:5] learner=false", "7  [http://new:7] learner=true"}, membersOf(state))
			require.Equal(t, []uint64{6, 15}, state.Members.Removed())
			require.Equal(t, []uint64{1, 5}, log.Snapshot.ConfState.GetVoters())
		}
	}
}

func TestSecondLearnerStaysRejectedIn34(t *testing.T) {
	for index := uint64(1); index <= 3; index++ {
		dir := oldDatabase(t, "3.4.0", index, 1)
		state, _ := migrated(t, dir, restoredBy34(t, dir, []uint64{1}).
			Entry(2, 2, change(raftpb.ConfChangeAddLearnerNode, 7)).Entry(3, 2, change(raftpb.ConfChangeAddLearnerNode, 8)).State(2, 3))
		require.Equal(t, []string{"1  [http://new:1] learner=false", "7  [http://new:7] learner=true"}, membersOf(state))
	}
}

func TestMembersComeFromTheDatabaseSince36(t *testing.T) {
	for _, version := range []string{"3.6.0", "3.7.0"} {
		dir := oldDatabase(t, version, 2, 2)
		state, _ := migrated(t, dir, restoredLog(t, 2).SnapshotFile(snapDirOf(dir), 2, 1, storeOf(t, []uint64{1, 9})))
		require.Equal(t, []string{"1 m [http://m:1] learner=false", "2 m [http://m:2] learner=false"}, membersOf(state))
	}
}

func TestRestoredByEtcdctl34(t *testing.T) {
	for _, version := range []string{"3.4.0", "3.7.0"} { // of the cluster that the snapshot came from
		p := InPlace{Dir: oldDatabase(t, version, 1, 0)}
		restoredBy34(t, p.Dir, []uint64{1}).Write(p.etcdWAL())
		require.NoError(t, p.Convert(t.Context()))
		state, _ := load(t, p.Dir, p.logDir())
		require.Equal(t, []string{"1  [http://new:1] learner=false"}, membersOf(state))
	}
}

func TestUnreadableSnapshotFile(t *testing.T) {
	dir := oldDatabase(t, "3.4.0", 2, 3)
	w := restoredBy34(t, dir, []uint64{1}).Cut().Entry(2, 2, nil).State(2, 2).Snapshot(2, 2)
	require.NoError(t, os.WriteFile(filepath.Join(snapDirOf(dir), "0000000000000002-0000000000000002.snap"), []byte("damaged"), 0o600))
	state, _ := migrated(t, dir, w)
	require.Equal(t, []string{"1  [http://new:1] learner=false"}, membersOf(state), "from the earlier file")

	require.NoError(t, os.Remove(filepath.Join(snapDirOf(dir), "0000000000000001-0000000000000001.snap")))
	require.NoError(t, os.Remove(filepath.Join(walDirOf(dir), firstSegment)))
	_, err := Migrate(t.Context(), Migration{From: dir, To: t.TempDir()})
	require.ErrorContains(t, err, "0000000000000002-0000000000000002.snap")
}

func TestUncommittedRestartOf34(t *testing.T) {
	dir := oldDatabase(t, "3.4.0", 2, 2)
	_, log := migrated(t, dir, restoredBy34(t, dir, []uint64{1, 2}).Entry(3, 2, v2("PUT", "/0/members/1/attributes", `{"name":"one"}`, nil)).State(2, 2))
	require.Len(t, log.Entries, 1)
	require.Contains(t, string(log.Entries[0].GetData()), "one")
}

func TestV2KeysAreRefused(t *testing.T) {
	const dir, prevIndex, prevExist, expiration, recursive, now = 5, 7, 8, 9, 12, 15
	set := v2("PUT", "/1/d/k", "v", nil)
	expiring := v2("PUT", "/1/d/k", "v", numbers{expiration: 100})
	for name, c := range map[string]struct {
		stored      []string
		log         []proto.Message
		uncommitted uint64
		want        string
	}{
		"in the snapshot file":     {stored: []string{"/1/_hidden="}, want: `"/_hidden"`},
		"in the WAL":               {log: []proto.Message{set}, want: `"/d/k"`},
		"uncommitted":              {log: []proto.Message{set}, uncommitted: 1, want: `"/d/k"`},
		"in order":                 {log: []proto.Message{v2("POST", "/1/queue", "v", nil)}, want: `"/queue/`},
		"created":                  {log: []proto.Message{v2("PUT", "/1/k", "v", numbers{prevExist: 0})}, want: `"/k"`},
		"failed update":            {log: []proto.Message{v2("PUT", "/1/k", "v", numbers{prevExist: 1})}},
		"read":                     {log: []proto.Message{v2("QGET", "/1/k", "", nil)}},
		"health check":             {log: []proto.Message{v2("QGET", "", "", nil)}},
		"uncommitted health check": {log: []proto.Message{v2("QGET", "", "", nil)}, uncommitted: 1},
		"empty directory":          {log: []proto.Message{v2("PUT", "/1/d", "", numbers{dir: 1})}},
		"deleted":                  {stored: []string{"/1/d/k=v"}, log: []proto.Message{v2("DELETE", "/1/d/k", "", nil)}},
		"deleted recursively":      {log: []proto.Message{set, v2("DELETE", "/1/d", "", numbers{recursive: 1})}},
		"not recursively":          {log: []proto.Message{set, v2("DELETE", "/1/d", "", numbers{dir: 1})}, want: `"/d/k"`},
		"the root is read-only":    {log: []proto.Message{set, v2("DELETE", "/1", "", numbers{recursive: 1})}, want: `"/d/k"`},
		"conditional delete":       {log: []proto.Message{set, v2("DELETE", "/1/d/k", "", numbers{prevIndex: 9})}, want: `"/d/k"`},
		"uncommitted delete":       {log: []proto.Message{set, v2("DELETE", "/1/d/k", "", nil)}, uncommitted: 1, want: `"/d/k"`},
		"expired":                  {log: []proto.Message{expiring, v2("SYNC", "", "", numbers{now: 100})}},
		"not expired":              {log: []proto.Message{expiring, v2("SYNC", "", "", numbers{now: 99})}, want: `"/d/k"`},
		"extended": {log: []proto.Message{
			expiring, v2("PUT", "/1/d/k", "v", numbers{prevExist: 1, expiration: 200}), v2("SYNC", "", "", numbers{now: 100}),
		}, want: `"/d/k"`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			from, last := oldDatabase(t, "3.4.0", 2, 2), uint64(2)
			w := restoredBy34(t, from, []uint64{1, 2}, c.stored...)
			for _, request := range c.log {
				last++
				w.Entry(last, 2, request)
			}
			w.State(2, last-c.uncommitted).Write(walDirOf(from))
			m := Migration{From: from, To: filepath.Join(t.TempDir(), "new")}
			_, err := Migrate(t.Context(), m)
			if c.want == "" {
				require.NoError(t, err)
				return
			}
			require.ErrorContains(t, err, c.want)
			require.ErrorContains(t, err, "--discard-v2-keys")
			require.NoDirExists(t, m.To)
			m.DiscardV2Keys = true
			result, err := Migrate(t.Context(), m)
			require.NoError(t, err)
			require.Equal(t, 1, result.DiscardedV2Keys)
		})
	}
}
