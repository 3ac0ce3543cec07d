package raftnode

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

func TestProbeThatIsAnsweredBeforeItIsSentLosesItsEntries(t *testing.T) {
	raw, err := raft.NewRawNode(&raft.Config{ID: 1, ElectionTick: 10, HeartbeatTick: 1, Storage: raft.NewMemoryStorage(), MaxInflightMsgs: 1})
	require.NoError(t, err)
	after := func(to, index uint64) *raftpb.Message {
		return &raftpb.Message{Type: raftpb.MsgApp.Enum(), To: &to, Index: &index, Entries: []*raftpb.Entry{{Data: make([]byte, 2*probeBytesMax)}}}
	}
	l, m := &loop{raw: raw}, after(2, 7)
	l.trimProbe(m, []*raftpb.Message{after(3, 7), after(2, 8)})
	require.NotEmpty(t, m.GetEntries())
	l.trimProbe(m, []*raftpb.Message{after(2, 7)})
	require.Empty(t, m.GetEntries())
}
