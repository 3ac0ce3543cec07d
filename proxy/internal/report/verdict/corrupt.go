package verdict

import (
	"regexp"
	"strconv"

	"github.com/holdfastdb/holdfast/internal/fenceid"
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

// corruptID matches a CORRUPT alarm whose ID belongs to no member, and so has no name.
var corruptID = regexp.MustCompile(`CORRUPT on ([0-9a-f]+)\b`)

// corruptAlarm explains the CORRUPT alarms that the leader reports. A migration's fence takes
// precedence, because disarming another alarm would lift it too.
func corruptAlarm(leader Instance) *statusv1.Finding {
	const manual = `see "A CORRUPT alarm" in docs/troubleshooting.md.`
	for _, match := range corruptID.FindAllStringSubmatch(leader.GetReason(), -1) {
		id, err := strconv.ParseUint(match[1], 16, 64)
		if err == nil && fenceid.Is(id) {
			step := "Do not disarm it while the other side can accept writes. After a promotion, see docs/standby.md. " +
				"Otherwise run `holdfast migrate status`, and "
			return finding(failed, step+manual,
				WritesRefused+"a CORRUPT alarm is the fence of a live migration or a promoted standby")
		}
	}
	step := "Find the member with `holdfast ctl alarm list`, replace it, and run `holdfast ctl alarm disarm`."
	if !leader.reports("CORRUPT on ") {
		step = "The alarm names no member, so you must choose the data to keep: " + manual
	}
	return finding(failed, step, WritesRefused+"a CORRUPT alarm says that the members' data differs")
}
