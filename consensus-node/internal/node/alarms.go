package node

import "fmt"

// logAlarms logs the alarms that were raised or cleared since the last call. The caller holds mu, or is New.
func (n *Node) logAlarms() {
	active := n.machine.Alarms()
	for _, alarm := range n.loggedAlarms {
		if !active.Holds(alarm) {
			n.cfg.Log.Info("alarm cleared", "alarm", alarm.Type.String(), "alarm_member_id", fmt.Sprintf("%x", alarm.Member))
		}
	}
	for _, alarm := range active {
		if !n.loggedAlarms.Holds(alarm) {
			n.cfg.Log.Warn("alarm raised", "alarm", alarm.Type.String(), "alarm_member_id", fmt.Sprintf("%x", alarm.Member))
		}
	}
	n.loggedAlarms = active
}
