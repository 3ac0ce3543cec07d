package config

import (
	"cmp"
	"fmt"
	"log/slog"
	"slices"
	"strings"
)

// Choice is a pflag.Value that accepts one of a fixed set of strings.
type Choice struct {
	value string
	of    []string
	// aliases maps other accepted spellings, in lower case, to choices. The help text omits them.
	aliases map[string]string
}

// NewChoice returns a Choice among the given strings. The first is the default.
func NewChoice(of ...string) *Choice { return &Choice{value: of[0], of: of} }

// Set selects text, in any letter case, or returns an error if it is not one of the choices.
func (c *Choice) Set(text string) error {
	text = cmp.Or(c.aliases[strings.ToLower(text)], text)
	i := slices.IndexFunc(c.of, func(choice string) bool { return strings.EqualFold(choice, text) })
	if i < 0 {
		return fmt.Errorf("it must be one of %s", strings.Join(c.of, ", "))
	}
	c.value = c.of[i]
	return nil
}

// String returns the selected choice.
func (c *Choice) String() string { return c.value }

// Type returns the placeholder shown in the help text.
func (c *Choice) Type() string { return strings.Join(c.of, "|") }

// The etcd log levels that slog lacks. Both are above slog.LevelError.
const (
	LevelPanic = slog.LevelError + 4
	LevelFatal = slog.LevelError + 8
)

// NewLogLevel returns a LogLevel that accepts etcd's level names. The default is info.
func NewLogLevel() *LogLevel {
	levels := NewChoice("info", "debug", "warn", "error", "panic", "fatal")
	levels.aliases = map[string]string{"": "info", "warning": "warn", "dpanic": "panic"}
	return &LogLevel{levels}
}

// LogLevel is the value of --log-level.
type LogLevel struct{ *Choice }

// Level returns the minimum level to log.
func (l *LogLevel) Level() slog.Level {
	switch l.value {
	case "debug":
		return slog.LevelDebug
	case "warn":
		return slog.LevelWarn
	case "error":
		return slog.LevelError
	case "panic":
		return LevelPanic
	case "fatal":
		return LevelFatal
	}
	return slog.LevelInfo
}

// electionMsMax is etcd's upper limit for the election timeout, in milliseconds.
const electionMsMax = 50_000

// CheckElection performs etcd's checks on --heartbeat-interval and --election-timeout, both in
// milliseconds. The error is of kind failure.Config.
func CheckElection(heartbeatMs, electionMs uint) error {
	switch {
	case heartbeatMs == 0:
		return bad("--heartbeat-interval must be at least 1 (milliseconds)")
	case electionMs == 0:
		return bad("--election-timeout must be at least 1 (milliseconds)")
	case electionMs > electionMsMax:
		return bad("--election-timeout is %d ms: it must be at most %d", electionMs, electionMsMax)
	case electionMs/5 < heartbeatMs:
		return bad("--election-timeout is %d ms: it must be at least 5 times --heartbeat-interval (%d ms)",
			electionMs, heartbeatMs)
	}
	return nil
}
