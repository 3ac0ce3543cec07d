package verdict

import (
	"fmt"
	"time"

	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
)

// clockOffsetMax is the largest difference between two members' wall clocks that causes no warning.
const clockOffsetMax = time.Second

// skewedClock warns of the member whose wall clock differs from that of the most others, or returns nil.
func (c cluster) skewedClock() *statusv1.Finding {
	var worst []string
	for _, m := range c {
		var differences []string
		for _, other := range c {
			offset := time.Duration(m.Description.GetClockOffsetMs()[other.GetMemberId()]) * time.Millisecond
			if offset.Abs() <= clockOffsetMax {
				continue
			}
			direction := "behind"
			if offset < 0 {
				direction = "ahead of"
			}
			differences = append(differences, fmt.Sprintf("The clock of %s is %v %s that of %s",
				label(m.Instance), offset.Abs().Round(time.Second/10), direction, label(other.Instance)))
		}
		if len(differences) > len(worst) {
			worst = differences
		}
	}
	if worst == nil {
		return nil
	}
	return finding(warning, "Synchronize the clocks, for example with NTP. Certificates, JWTs and the times in logs and backups depend on them.", "%s", worst[0])
}
