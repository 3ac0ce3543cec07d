package spacealarm

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/services/process/health"
)

// scripted is a Member whose state in each second is one letter of a script.
type scripted struct {
	state     rune
	overQuota uint64
	attempts  int
}

func (s *scripted) HasRoom() bool     { return s.state != 'F' }
func (s *scripted) OverQuota() uint64 { return s.overQuota }

func (s *scripted) Clearable() []uint64 {
	if s.state == '-' {
		return nil
	}
	return []uint64{1}
}

func (s *scripted) Clear(context.Context, uint64) error {
	if s.attempts++; s.state == 'V' {
		return errors.New("another voter is full")
	}
	return nil
}

// The letters are: - no alarm, r room, F full, W room but a write is refused, V room but another voter is full. Only
// the last second of each script clears the alarm.
func TestAnAlarmClearsAfterAPeriodWithRoom(t *testing.T) {
	for script, attempts := range map[string]int{
		"rrrrrr":           1,
		"--------rrrrrr":   1,
		"FFFFFFFFrrrrrr":   1,
		"rrrrrFrrrrrr":     1,
		"rrrrr-rrrrrr":     1,
		"rrrrWrrrrWrrrrrr": 1,
		"VVVVVVVVVVVVrrrr": 3,
	} {
		member := &scripted{}
		clearer := &Clearer{Member: member, Log: slog.New(slog.DiscardHandler)}
		for second, state := range script {
			require.Zero(t, clearer.Cleared(), "%s before second %d", script, second)
			if member.state = state; state == 'W' {
				member.overQuota++
			}
			clearer.step(t.Context(), time.Unix(int64(second), 0))
		}
		require.EqualValues(t, 1, clearer.Cleared(), script)
		require.Equal(t, attempts, member.attempts, script)
	}
}

func TestOnlyAWorkingVoterLacksRoom(t *testing.T) {
	fault := []string{health.MemberFaultPrefix + health.LowDiskSpace}
	for name, tc := range map[string]struct {
		status *pb.StatusResponse
		want   bool
	}{
		"close to the quota": {&pb.StatusResponse{Leader: 1, DbSizeInUse: 96e6, DbSizeQuota: 100e6}, true},
		"well below it":      {&pb.StatusResponse{Leader: 1, DbSizeInUse: 90e6, DbSizeQuota: 100e6}, false},
		"no quota":           {&pb.StatusResponse{Leader: 1, DbSizeInUse: 96e9, DbSizeQuota: -1}, false},
		"cut off":            {&pb.StatusResponse{DbSizeInUse: 96e6, DbSizeQuota: 100e6}, false},
		"not replicating":    {&pb.StatusResponse{Leader: 1, DbSizeInUse: 96e6, DbSizeQuota: 100e6, Errors: fault}, false},
	} {
		require.Equal(t, tc.want, lacksRoom(tc.status, 1<<20), name)
	}
}
