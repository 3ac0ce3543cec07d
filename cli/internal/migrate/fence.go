package migrate

import (
	"context"
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
	"github.com/holdfastdb/holdfast/services/api"
)

// fence is the member ID of a CORRUPT alarm on the source. Under that alarm etcd refuses puts, deletes,
// transactions that write, compactions, lease grants and revocations, including those of expired leases.
// It still serves reads, watches, keepalives, snapshots and changes of users and members. Holdfast also refuses
// keepalives, changes of users, linearizable reads of the latest keys and "alarm disarm", and ends watches.
//
// The ID of an alarm that a cutover raised is api.FenceMark, followed by fenceBits of the import's ID and
// fenceBits of the claim's number.
type fence uint64

const (
	fenceBits = api.FenceBits / 2
	fenceMask = 1<<fenceBits - 1
)

// fenceOf returns the fence with which the holder of an import's current claim stops writes to the source.
func fenceOf(state *migrationv1.State) fence {
	number := claimNumber(state.GetClaim())
	return fence(api.FenceMark<<api.FenceBits | state.GetId()&fenceMask<<fenceBits | number&fenceMask)
}

// ofMigration reports whether a cutover raised the alarm, and not etcd or an operator.
func (f fence) ofMigration() bool { return api.IsFence(uint64(f)) }

// sameImport reports whether both fences are for the same target.
func (f fence) sameImport(other fence) bool { return f>>fenceBits == other>>fenceBits }

// before reports whether f belongs to an earlier claim on the same target.
func (f fence) before(other fence) bool { return f.sameImport(other) && f < other }

// alarm lists, raises or disarms CORRUPT alarms of the "source" or the "target", and returns those in the response.
func (m *migrator) alarm(ctx context.Context, side string, action pb.AlarmRequest_AlarmAction, f fence,
) (all []fence, _ error) {
	client := pb.NewMaintenanceClient(m.conn(side))
	request := &pb.AlarmRequest{Action: action, MemberID: uint64(f), Alarm: pb.AlarmType_CORRUPT}
	if action == pb.AlarmRequest_DEACTIVATE {
		request = api.LiftFence(uint64(f))
	}
	response, err := connect.Call(ctx, m.log, "access the "+side+"'s alarms", client.Alarm, request)
	for _, alarm := range response.GetAlarms() {
		all = append(all, fence(alarm.GetMemberID()))
	}
	return all, err
}

// raise activates the alarm f, which stops writes to a side. It waits for the outcome even if ctx ends,
// because an abandoned request could be applied after the fence was lifted.
func (m *migrator) raise(ctx context.Context, side string, f fence) error {
	_, err := m.within(context.WithoutCancel(ctx), side, func(ctx context.Context) ([]fence, error) {
		return m.alarm(ctx, side, pb.AlarmRequest_ACTIVATE, f)
	})
	return err
}

// fences returns all CORRUPT alarms of the source.
func (m *migrator) fences(ctx context.Context) ([]fence, error) {
	return m.alarm(ctx, "source", pb.AlarmRequest_GET, 0)
}

// targetFences returns all CORRUPT alarms of the target.
func (m *migrator) targetFences(ctx context.Context) ([]fence, error) {
	return m.within(ctx, "target", func(ctx context.Context) ([]fence, error) {
		return m.alarm(ctx, "target", pb.AlarmRequest_GET, 0)
	})
}

// lift removes the fences that match, and returns the CORRUPT alarms that remain.
func (m *migrator) lift(ctx context.Context, matches func(fence) bool) ([]fence, error) {
	all, err := m.fences(ctx)
	if err != nil {
		return nil, err
	}
	for _, f := range all {
		if !matches(f) {
			continue
		}
		if _, err := m.alarm(ctx, "source", pb.AlarmRequest_DEACTIVATE, f); err != nil {
			return nil, err
		}
		m.log.Info("lifted a fence on the source", "alarm_member_id", fmt.Sprintf("%x", uint64(f)))
	}
	return slices.DeleteFunc(all, matches), nil
}

// foreignAlarm returns an error for the first alarm that is not a fence for the import of own.
func foreignAlarm(all []fence, own fence) error {
	for _, f := range all {
		switch {
		case !f.ofMigration():
			return fmt.Errorf("the source has a CORRUPT alarm for member %x that no cutover raised: repair the source and disarm it", uint64(f))
		case !f.sameImport(own):
			return errors.New(`the source is fenced by a cutover to another target: unless that one is in use, ` +
				`run "holdfast migrate abort" with it`)
		}
	}
	return nil
}
