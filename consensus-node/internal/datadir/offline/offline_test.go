package offline_test

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir/offline"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/testutil"
)

func TestMain(m *testing.M) { testutil.MainWithoutLeaks(m) }

func put(t *testing.T, index uint64) *raftpb.Entry {
	t.Helper()
	request, err := proto.Marshal(&pb.PutRequest{Key: []byte("k")})
	require.NoError(t, err)
	commands := []*journalv1.Command{{Command: &journalv1.Command_Put{Put: request}}}
	data, err := (&journalv1.Entry{Version: apply.EntryVersion, Commands: commands}).MarshalVT()
	require.NoError(t, err)
	return &raftpb.Entry{Index: &index, Term: new(uint64(1)), Data: data}
}

func removal(t *testing.T, index uint64) *raftpb.Entry {
	t.Helper()
	change, err := member.ConfChange(member.Remove, &journalv1.MemberContext{MemberId: 7})
	require.NoError(t, err)
	kind, data, err := raftpb.MarshalConfChange(change)
	require.NoError(t, err)
	return &raftpb.Entry{Type: &kind, Index: &index, Term: new(uint64(1)), Data: data}
}

func TestReplayStopsAtAChangeOfMembersThatMayNotBeCommitted(t *testing.T) {
	log := []*raftpb.Entry{put(t, 1), put(t, 2), removal(t, 3), put(t, 4), put(t, 5)}
	for name, test := range map[string]struct {
		inDatabase, commit, wantIndex uint64
		wantPuts                      int64
	}{
		"the change is not committed":  {inDatabase: 1, commit: 1, wantIndex: 2, wantPuts: 2},
		"the change is committed":      {inDatabase: 1, commit: 3, wantIndex: 5, wantPuts: 4},
		"the database has the change":  {inDatabase: 3, commit: 1, wantIndex: 5, wantPuts: 4},
		"the database has all entries": {inDatabase: 5, commit: 5, wantIndex: 5, wantPuts: 4},
	} {
		t.Run(name, func(t *testing.T) {
			database, err := store.Open(filepath.Join(t.TempDir(), "db"), store.Options{NoSync: true})
			require.NoError(t, err)
			defer func() { require.NoError(t, database.Close(t.Context())) }()
			n, err := offline.Open(database)
			require.NoError(t, err)
			defer n.Close()
			require.NoError(t, n.Apply(log[:test.inDatabase]))

			require.NoError(t, offline.Replay(n, log, test.commit))
			require.Equal(t, test.wantIndex, n.State().Index)
			require.Equal(t, 1+test.wantPuts, n.State().KV.Revision())
		})
	}
}
