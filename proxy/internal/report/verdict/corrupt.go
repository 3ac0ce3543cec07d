package verdict

import (
	"slices"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/api"
)

// corruptAlarm explains the CORRUPT alarms with these member IDs. A migration's fence takes
// precedence, because disarming another alarm would lift it too.
func corruptAlarm(memberIDs []uint64) *statusv1.Finding {
	const manual = `see "A CORRUPT alarm" in docs/troubleshooting.md.`
	if slices.ContainsFunc(memberIDs, api.IsFence) {
		step := "Do not disarm it while the other side can accept writes. After a promotion, see docs/standby.md. " +
			"Otherwise run `holdfast migrate status`, and "
		return finding(failed, step+manual,
			WritesRefused+"a CORRUPT alarm is the fence of a live migration or a promoted standby")
	}
	step := "Find the member with `holdfast ctl alarm list`, replace it, and run `holdfast ctl alarm disarm`."
	if slices.Max(memberIDs) == 0 {
		step = "The alarm names no member, so you must choose the data to keep: " + manual
	}
	return finding(failed, step, WritesRefused+"a CORRUPT alarm says that the members' data differs")
}
