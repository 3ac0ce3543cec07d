package spacealarm

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/holdfastdb/holdfast/services/base/clock"
)

const (
	// checkInterval is how often the sizes and the alarms are read. Other members are called only to change an alarm.
	checkInterval = 500 * time.Millisecond
	// roomPeriod is how long a member must have had room before it clears an alarm, or tries that again.
	roomPeriod = 5 * time.Second
)

// Member is the running member as a Clearer uses it.
type Member interface {
	// Clearable returns the member IDs of the automatic alarms that this member is responsible for.
	Clearable() []uint64
	// HasRoom reports whether this member has ample room for writes, both in the quota and on disk.
	HasRoom() bool
	// OverQuota returns the number of writes that this member has refused for exceeding its quota.
	OverQuota() uint64
	// Clear deactivates the alarm of a member ID. It returns an error if another voter has no room, or if the alarm
	// is no longer clearable.
	Clear(ctx context.Context, id uint64) error
}

// Clearer clears the automatic NOSPACE alarms whose cause is gone.
type Clearer struct {
	Member Member
	Log    *slog.Logger

	cleared atomic.Uint64

	// Only Run uses these.
	roomSince time.Time // zero while there is no alarm or no room
	overQuota uint64
	lastError string
}

// Cleared returns how many alarms were cleared since the start. It is safe for concurrent use.
func (c *Clearer) Cleared() uint64 { return c.cleared.Load() }

// Run checks the alarms until ctx ends.
func (c *Clearer) Run(ctx context.Context) error {
	for clock.Pause(ctx, clock.Next(checkInterval)) == nil {
		c.step(ctx, time.Now())
	}
	return nil
}

func (c *Clearer) step(ctx context.Context, now time.Time) {
	ids, overQuota := c.Member.Clearable(), c.Member.OverQuota()
	refused := overQuota != c.overQuota
	c.overQuota = overQuota
	if len(ids) == 0 || refused || !c.Member.HasRoom() {
		c.roomSince, c.lastError = time.Time{}, ""
		return
	}
	if c.roomSince.IsZero() {
		c.roomSince = now
	}
	if now.Sub(c.roomSince) < roomPeriod {
		return
	}
	c.roomSince = now
	for _, id := range ids {
		log := c.Log.With("alarm_member_id", fmt.Sprintf("%x", id))
		err := c.Member.Clear(ctx, id)
		if err == nil {
			c.cleared.Add(1)
			log.Info("cleared a NOSPACE alarm, because the database has space again")
			continue
		}
		if err.Error() != c.lastError && ctx.Err() == nil {
			log.Warn("this member has space again, but cannot clear a NOSPACE alarm yet; will retry", "error", err)
		}
		c.lastError = err.Error()
		return
	}
}
