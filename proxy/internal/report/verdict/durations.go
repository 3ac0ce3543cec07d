package verdict

import (
	"fmt"
	"time"
)

const day = 24 * time.Hour

func milliseconds(ms uint64) time.Duration { return time.Duration(ms) * time.Millisecond }

// roughly formats a duration in its largest unit that occurs at least twice.
func roughly(d time.Duration) string {
	switch {
	case d >= 2*day:
		return fmt.Sprintf("%d days", d/day)
	case d >= 2*time.Hour:
		return fmt.Sprintf("%d h", d/time.Hour)
	case d >= 2*time.Minute:
		return fmt.Sprintf("%d min", d/time.Minute)
	}
	return fmt.Sprintf("%d s", max(1, d/time.Second))
}
