package migrate

import (
	"context"
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/deploy/internal/connect"
	"github.com/holdfastdb/holdfast/internal/fenceid"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
)

// fence is the member ID of a CORRUPT alarm on the source. Under that alarm etcd refuses puts, deletes,
// transactions that write, compactions, lease grants and revocations, including those of expired leases.
// It still serves reads, watches, keepalives, snapshots and changes of users and members. Holdfast also refuses
// keepalives, and linearizable reads of the latest keys.
//
// The ID of an alarm that a cutover raised is fenceid.Mark, followed by fenceBits of the import's ID and
// fenceBits of the claim's generation (a counter that grows each time a command takes over the target).
type fence uint64

const (
	fenceBits = fenceid.Bits / 2
	fenceMask = 1<<fenceBits - 1
)

func fenceOf(state *migrationv1.State, generation uint64) fence {
	return fence(fenceid.Mark<<fenceid.Bits | state.GetId()&fenceMask<<fenceBits | generation&fenceMask)
}

// fence returns the member ID of the alarm with which this claim's holder stops writes to the source.
func (c *claim) fence() fence { return fenceOf(c.last.GetState(), c.own.GetGeneration()) }

// ofMigration reports whether a cutover raised the alarm, and not etcd or an operator.
func (f fence) ofMigration() bool { return fenceid.Is(uint64(f)) }

// sameImport reports whether both fences are for the same target.
func (f fence) sameImport(other fence) bool { return f>>fenceBits == other>>fenceBits }

// before reports whether f belongs to an earlier claim on the same target.
func (f fence) before(other fence) bool { return f.sameImport(other) && f < other }

func (m *migrator) alarm(ctx context.Context, action pb.AlarmRequest_AlarmAction, f fence) (*pb.AlarmResponse, error) {
	request := &pb.AlarmRequest{Action: action, MemberID: uint64(f), Alarm: pb.AlarmType_CORRUPT}
	return connect.Call(ctx, m.log, "access the source's alarms", pb.NewMaintenanceClient(m.source.Client).Alarm, request)
}

// raise activates the alarm f, which stops writes to the source. It waits for the outcome even if ctx ends,
// because an abandoned request could be applied after the fence was lifted.
func (m *migrator) raise(ctx context.Context, f fence) error {
	_, err := within(context.WithoutCancel(ctx), m, "source", func(ctx context.Context) (*pb.AlarmResponse, error) {
		return m.alarm(ctx, pb.AlarmRequest_ACTIVATE, f)
	})
	return err
}

// fences returns all CORRUPT alarms of the source.
func (m *migrator) fences(ctx context.Context) ([]fence, error) {
	response, err := m.alarm(ctx, pb.AlarmRequest_GET, 0)
	var all []fence
	for _, alarm := range response.GetAlarms() {
		all = append(all, fence(alarm.GetMemberID()))
	}
	return all, err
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
		if _, err := m.alarm(ctx, pb.AlarmRequest_DEACTIVATE, f); err != nil {
			return nil, err
		}
		m.log.Info("lifted a fence on the source", "alarm_member_id", fmt.Sprintf("%x", uint64(f)))
	}
	return slices.DeleteFunc(all, matches), nil
}

// liftBefore removes the fences of the claims before own's, and returns the CORRUPT alarms that remain.
func (m *migrator) liftBefore(ctx context.Context, own fence) ([]fence, error) {
	return m.lift(ctx, func(f fence) bool { return f.before(own) })
}

// checkFence returns an error unless f is raised, the source refuses a write, and every other alarm is a
// fence for the same import. Of two overlapping cutovers to different targets, at most one passes.
func (m *migrator) checkFence(ctx context.Context, f fence, state *migrationv1.State) error {
	all, err := m.fences(ctx)
	if err != nil {
		return err
	}
	if err := foreignAlarm(all, state); err != nil {
		return err
	}
	refuses, err := m.refusesWrites(ctx)
	if err == nil && (!refuses || !slices.Contains(all, f)) {
		return errors.New("the fence on the source was lifted or has no effect")
	}
	return err
}

// sourceFenced reports whether the source has a CORRUPT alarm and enforces it.
func (m *migrator) sourceFenced(ctx context.Context) (bool, error) {
	all, err := m.fences(ctx)
	if err != nil || len(all) == 0 {
		return false, err
	}
	return m.refusesWrites(ctx)
}

// refusesWrites tries a write that changes nothing. The list of alarms is not enough, because etcd before
// 3.6 stops enforcing one alarm when another is raised or disarmed.
func (m *migrator) refusesWrites(ctx context.Context) (bool, error) {
	nothing := &pb.DeleteRangeRequest{Key: []byte("holdfast"), RangeEnd: []byte("holdfast")} // an empty range
	_, err := connect.Call(ctx, m.log, "test the fence", pb.NewKVClient(m.source.Client).DeleteRange, nothing)
	if errors.Is(err, rpctypes.ErrGRPCCorrupt) {
		return true, nil
	}
	return false, err
}

// refusesKeepAlives reports whether the source is known to refuse keepalives because it is fenced.
func (m *migrator) refusesKeepAlives(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, m.source.Client.Wait(sourceTimeout))
	defer cancel()
	return errors.Is(keepAlive(ctx, pb.NewLeaseClient(m.source.Client), 0), fenceid.ErrFenced) // no lease has the ID 0
}

// foreignAlarm returns an error for the first alarm that is not a fence for the given import.
func foreignAlarm(all []fence, state *migrationv1.State) error {
	for _, f := range all {
		switch {
		case !f.ofMigration():
			return fmt.Errorf("the source has a CORRUPT alarm for member %x that no cutover raised: repair the source and disarm it", uint64(f))
		case !f.sameImport(fenceOf(state, 0)):
			return errors.New(`the source is fenced by a cutover to another target: unless that one is in use, ` +
				`run "holdfast migrate abort" with it`)
		}
	}
	return nil
}
