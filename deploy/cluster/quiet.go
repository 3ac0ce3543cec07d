package main

import (
	"io"
	"regexp"
)

// logName is the file in the data directory that gets all output with --quiet.
const logName = "cluster.log"

// routine matches a service's log record and a line of NATS, if their level is below error, and a service's
// ready line.
var routine = regexp.MustCompile(
	`^\w+ \| (\{"time":"[^"]*","level":"(debug|info|warn)"|\[\d+\] \S+ \S+ \[(INF|WRN)\]|[\w-]+: ready, )`)

// quietOutput writes every line of a Runner to a log, and those that the user must see to the screen too:
// the pids, the exits, and errors.
type quietOutput struct{ log, screen io.Writer }

// Write takes one line.
func (o quietOutput) Write(line []byte) (int, error) {
	if _, err := o.log.Write(line); err == nil && routine.Match(line) {
		return len(line), nil
	}
	return o.screen.Write(line)
}
