package node

import (
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// The remedies for a NOSPACE alarm that the cluster has raised, and for any other.
const (
	automaticRemedy = "raise --quota-backend-bytes on every member, or compact the history, after deleting keys if " +
		"necessary; the alarm clears by itself once its member is running and the voters have room"
	manualRemedy = "if the quota is full, raise --quota-backend-bytes or compact the history; then run " +
		"'holdfast ctl alarm disarm', because an alarm of a client or an earlier release does not clear by itself"
)

// logAlarms logs the alarms that were raised or cleared since the last call. The caller holds mu, or is New.
func (n *Node) logAlarms() {
	active := n.machine.Alarms()
	for _, alarm := range n.loggedAlarms {
		if !active.Holds(alarm) {
			n.cfg.Log.Info("alarm cleared", "alarm", alarm.Type.String(), "alarm_member_id", fmt.Sprintf("%x", alarm.Member))
		}
	}
	for _, alarm := range active {
		if n.loggedAlarms.Holds(alarm) {
			continue
		}
		fields := []any{"alarm", alarm.Type.String(), "alarm_member_id", fmt.Sprintf("%x", alarm.Member)}
		if n.machine.AutomaticAlarms().Holds(alarm) {
			fields = append(fields, "remedy", automaticRemedy)
		} else if alarm.Type == pb.AlarmType_NOSPACE {
			fields = append(fields, "remedy", manualRemedy)
		}
		n.cfg.Log.Warn("alarm raised", fields...)
	}
	n.loggedAlarms = active
}
