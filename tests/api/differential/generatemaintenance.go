package differential

import (
	"math"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// maintenance returns an administrative request: alarms and the requests they block, status, downgrade,
// database maintenance, or authentication while it is disabled.
func (g *Generator) maintenance() Op {
	switch g.rng.IntN(6) {
	case 0:
		return ask(methodStatus, &pb.StatusRequest{})
	case 1:
		return g.downgrade()
	case 2:
		return ask(methodAlarm, g.alarmRequest(pb.AlarmRequest_GET))
	case 3:
		return pg(g, ask(methodHash, &pb.HashRequest{}), ask(methodDefragment, &pb.DefragmentRequest{}), ask(methodSnapshot, &pb.SnapshotRequest{}))
	case 4:
		return pg(g, ask(methodLogin, &pb.AuthenticateRequest{Name: "root", Password: "secret"}), ask(methodAuthStatus, &pb.AuthStatusRequest{}),
			ask(methodAuthOff, &pb.AuthDisableRequest{}))
	default:
		return g.alarm()
	}
}

// alarmRequest uses an arbitrary member ID, because alarms also apply for nonexistent members.
func (g *Generator) alarmRequest(action pb.AlarmRequest_AlarmAction) *pb.AlarmRequest {
	r := &pb.AlarmRequest{
		Action: action, MemberID: pick(g.rng, []uint64{0, 1, 2, math.MaxUint64}),
		Alarm: pg(g, pb.AlarmType_NONE, pb.AlarmType_NOSPACE, pb.AlarmType_CORRUPT),
	}
	if g.chance(4) {
		r.Alarm = 7
	}
	return r
}

// alarm raises an alarm, queues some requests to run under it, and then clears it so that it does
// not block the run.
func (g *Generator) alarm() Op {
	raise := g.alarmRequest(pb.AlarmRequest_ACTIVATE)
	for range 2 + g.rng.IntN(12) {
		switch g.rng.IntN(9) {
		case 0:
			g.queued = append(g.queued, ask(methodRange, g.rangeRequest()))
		case 1, 2:
			g.queued = append(g.queued, ask(methodPut, g.put()))
		case 3:
			g.queued = append(g.queued, ask(methodDelete, g.deleteRange()))
		case 4, 5:
			g.queued = append(g.queued, ask(methodTxn, g.txn(0)))
		case 6:
			g.queued = append(g.queued, pg(g,
				ask(methodRevoke, &pb.LeaseRevokeRequest{ID: g.lease()}), ask(methodKeepAlive, &pb.LeaseKeepAliveRequest{ID: g.lease()}),
				ask(methodTimeToLive, &pb.LeaseTimeToLiveRequest{ID: g.lease(), Keys: true}),
				ask(methodGrant, &pb.LeaseGrantRequest{ID: g.rng.Int64N(1000) + 1, TTL: longTTLS})))
		case 7:
			g.queued = append(g.queued, pg(g,
				ask(methodStatus, &pb.StatusRequest{}), ask(methodAlarm, g.alarmRequest(pb.AlarmRequest_GET)),
				ask(methodHashKV, &pb.HashKVRequest{Revision: g.revision()}),
				ask(methodCompact, &pb.CompactionRequest{Revision: g.revision()})))
		default:
			g.queued = append(g.queued, ask(methodStream, g.rangeRequest()))
		}
	}
	lift := &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, MemberID: raise.MemberID, Alarm: raise.Alarm}
	g.queued = append(g.queued,
		ask(methodAlarm, g.alarmRequest(pb.AlarmRequest_DEACTIVATE)), ask(methodAlarm, lift),
		ask(methodAlarm, &pb.AlarmRequest{Action: pb.AlarmRequest_GET}))
	return ask(methodAlarm, raise)
}

// downgrade validates or enables a downgrade, or cancels one that was never started.
func (g *Generator) downgrade() Op {
	return ask(methodDowngrade, &pb.DowngradeRequest{
		Action:  pg(g, pb.DowngradeRequest_VALIDATE, pb.DowngradeRequest_ENABLE, pb.DowngradeRequest_CANCEL, 7),
		Version: pg(g, "", "3", "3.6", "3.6.0", "3.6.13", "3.7", "3.7.0", "3.5.0", "3.8.1", "4.0.0", "x.y.z", "-1.2.3"),
	})
}
