package verdict

import (
	"fmt"
	"time"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

const (
	// roundTripMax is a little more than the tenth of T that the settings are meant for, so that the advised
	// values end the finding.
	roundTripMax = timing.T / 8
	// The advised heartbeat interval is the round trip, rounded to a step, and the election timeout ten times that.
	heartbeatStepMs, heartbeatMaxMs, heartbeatsPerElection = 50, 5000, 10
)

// tooFar advises other timeouts if a member's are too short for its round trip to a voter, any of which may lead.
// Voters get the same values. A learner's concern only itself.
func (c cluster) tooFar() []*statusv1.Finding {
	voters := c.voters()
	findings := []*statusv1.Finding{voters.adviseTimeouts(voters, "every voter, one at a time")}
	for _, learner := range c.withRole(statusv1.Role_ROLE_LEARNER, statusv1.Role_ROLE_REPLICA) {
		findings = append(findings, cluster{learner}.adviseTimeouts(voters, label(learner.Instance)))
	}
	return present(findings...)
}

func (c cluster) adviseTimeouts(voters cluster, where string) *statusv1.Finding {
	var short cluster
	var longest time.Duration
	for _, m := range c {
		var trip time.Duration
		for _, voter := range voters {
			trip = max(trip, time.Duration(m.Description.GetRoundTripUs()[voter.GetMemberId()])*time.Microsecond)
		}
		longest = max(longest, trip)
		if trip > timing.OfMilliseconds(m.Description.GetHeartbeatMs(), m.Description.GetElectionMs()).Of(roundTripMax) {
			short = append(short, m)
		}
	}
	if len(short) == 0 {
		return nil
	}
	heartbeatMs := min((longest.Milliseconds()*95/100/heartbeatStepMs+1)*heartbeatStepMs, heartbeatMaxMs)
	return finding(warning,
		fmt.Sprintf("Set --heartbeat-interval %d --election-timeout %d on %s.", heartbeatMs, heartbeatsPerElection*heartbeatMs, where),
		"The timeouts of %s are too short for a round trip of %d ms", short.names(), longest.Milliseconds())
}
