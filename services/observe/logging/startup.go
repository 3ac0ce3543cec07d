package logging

import "time"

// startupGrace is how far apart an operator or a supervisor may start the processes of a cluster.
const startupGrace = 30 * time.Second

// MayBeStarting reports whether another process, which has never answered since the first attempt at began, may just not
// have been started yet. That holds for 30 s, during which its silence should not be logged as a warning.
func MayBeStarting(began time.Time) bool { return time.Since(began) < startupGrace }
