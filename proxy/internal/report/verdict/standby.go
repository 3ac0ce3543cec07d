package verdict

import (
	"fmt"
	"time"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

// standbyLagMax is the lag up to which a standby counts as following. It covers an election at either site.
const standbyLagMax = 10 * time.Second

// importing describes a cluster that refuses writes on purpose, because it copies another. Otherwise it returns nil.
func (c cluster) importing() *statusv1.Finding {
	standby := c.current().GetStandby()
	switch {
	case !c.current().GetImporting():
		return nil
	case standby == nil:
		return finding(warning, "Finish it with `holdfast migrate cutover`.",
			"Writes are refused while a live migration into this cluster is in progress, "+
				"and linearizable reads work only while the copy keeps up")
	}
	lag, silent := milliseconds(standby.GetLagMs()), milliseconds(standby.GetSilentMs())
	state := fmt.Sprintf("This standby is %.1f s behind its primary", lag.Seconds())
	if standby.LagMs == nil {
		state = "This standby has no complete copy of its primary yet"
	}
	switch {
	case standby.GetPrimaryRefused():
		return finding(failed,
			`The standby may have the only good copy: see "A restored or wiped primary" in docs/standby.md.`,
			"%s. It has stopped following, because the primary was restored or wiped", state)
	case silent > standbyLagMax:
		return finding(degraded, "Check that it runs, and read its log. If the primary is lost, see docs/standby.md.",
			"%s. `holdfast standby run` has sent nothing for %s", state, roughly(silent))
	case standby.LagMs == nil:
		return finding(degraded, "The log of `holdfast standby run` shows the progress.", "%s", state)
	case lag > standbyLagMax:
		return finding(degraded, "Check the primary and the link to it. If the primary is lost, see docs/standby.md.",
			"%s", state)
	}
	return finding(ok, "", "%s. Reads and watches work, and writes are refused", state)
}
