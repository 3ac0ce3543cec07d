package node_test

import (
	"log/slog"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
)

// Each change is logged once, even if one Apply undoes it. An active alarm is logged again at the start.
func TestAlarmsAreLogged(t *testing.T) {
	var log strings.Builder
	dir, logged := t.TempDir(), func(cfg *node.Config) { cfg.Log = slog.New(slog.NewTextHandler(&log, nil)) }
	b := startWith(t, dir, logged)
	var entries []*raftpb.Entry
	for i, request := range []*pb.AlarmRequest{
		{Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE, MemberID: 0xa},
		{Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_NOSPACE, MemberID: 0xa},
		{Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_CORRUPT, MemberID: 0xb},
		{Action: pb.AlarmRequest_DEACTIVATE, Alarm: pb.AlarmType_NOSPACE, MemberID: 0xb},
		{Action: pb.AlarmRequest_DEACTIVATE, Alarm: pb.AlarmType_NOSPACE, MemberID: 0xa},
	} {
		entries = append(entries, entry(t, uint64(i+1), 1, &journalv1.Command{Command: &journalv1.Command_Alarm{Alarm: encoded(t, request)}}))
	}
	require.NoError(t, b.node.Apply(entries))
	b.close()
	startWith(t, dir, logged).close()
	require.Equal(t, []string{
		`level=WARN msg="alarm raised" alarm=NOSPACE alarm_member_id=a remedy="if the quota is full, raise ` +
			`--quota-backend-bytes or compact the history; then run 'holdfast ctl alarm disarm', because an alarm ` +
			`of a client or an earlier release does not clear by itself"`,
		`level=WARN msg="alarm raised" alarm=CORRUPT alarm_member_id=b`,
		`level=INFO msg="alarm cleared" alarm=NOSPACE alarm_member_id=a`,
		`level=WARN msg="alarm raised" alarm=CORRUPT alarm_member_id=b`,
	}, regexp.MustCompile(`level=.*`).FindAllString(log.String(), -1))
}
