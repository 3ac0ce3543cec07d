package autodefrag

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/services/base/clock"
)

// Alarms clears NOSPACE alarms whose cause is gone. A member clears its own alarm, because only it
// knows its sizes and its disk, and those of removed members. It leaves every other alarm.
type Alarms struct {
	MemberID uint64
	// Active returns the applied alarms, and Removed reports whether a member was removed.
	Active  func() apply.Alarms
	Removed func(id uint64) bool
	// HasSpace reports whether this member has space for writes, both in the quota and on disk.
	HasSpace func() bool
	// Disarm deactivates the NOSPACE alarm of a member.
	Disarm func(ctx context.Context, id uint64) error
	Log    *slog.Logger

	cleared atomic.Uint64
	failing bool
}

// Cleared returns how many alarms were cleared since the start. It is safe for concurrent use.
func (a *Alarms) Cleared() uint64 { return a.cleared.Load() }

// Run checks the alarms until ctx ends.
func (a *Alarms) Run(ctx context.Context) error {
	for clock.Pause(ctx, clock.Next(checkInterval)) == nil {
		a.step(ctx)
	}
	return nil
}

func (a *Alarms) step(ctx context.Context) {
	for _, alarm := range a.Active() {
		if alarm.Type != pb.AlarmType_NOSPACE || alarm.Member != a.MemberID && !a.Removed(alarm.Member) || !a.HasSpace() {
			continue
		}
		err := a.Disarm(ctx, alarm.Member)
		switch {
		case err == nil:
			a.cleared.Add(1)
			a.Log.Info("cleared a NOSPACE alarm, because the database has space again", "alarm_member_id", fmt.Sprintf("%x", alarm.Member))
		case !a.failing && ctx.Err() == nil:
			a.Log.Warn("failed to clear a NOSPACE alarm; will retry", "error", err)
		}
		a.failing = err != nil
	}
}
