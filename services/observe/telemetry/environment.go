package telemetry

import (
	"cmp"
	"fmt"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"time"
)

// environment reads OpenTelemetry's variables as its specification says: an empty one is unset, words match
// in any letter case, and an invalid value is logged and then ignored.
type environment struct{ logger *slog.Logger }

func newEnvironment(config Config) environment {
	return environment{cmp.Or(config.Logger, slog.New(slog.DiscardHandler))}
}

func variable(name string) string { return strings.TrimSpace(os.Getenv(name)) }

func word(name string) string { return strings.ToLower(variable(name)) }

// exporterVariable returns the name of the variable for a setting of the exporter: the one for traces if that is
// set, and otherwise the one for all signals.
func exporterVariable(setting string) string {
	if name := "OTEL_EXPORTER_OTLP_TRACES_" + setting; variable(name) != "" {
		return name
	}
	return "OTEL_EXPORTER_OTLP_" + setting
}

func exporterSetting(setting string) string { return variable(exporterVariable(setting)) }

func (e environment) invalid(name, expected string) {
	e.logger.Warn("tracing ignores an invalid variable", "variable", name, "value", variable(name), "expected", expected)
}

// boolean reports whether a variable is "true".
func (e environment) boolean(name string) bool {
	value := word(name)
	if value != "" && value != "true" && value != "false" {
		e.invalid(name, "true or false")
	}
	return value == "true"
}

// integer returns a variable that is at least least, or fallback.
func (e environment) integer(name string, least, fallback int) int {
	if variable(name) == "" {
		return fallback
	}
	value, err := strconv.ParseInt(variable(name), 10, 32)
	if err != nil || int(value) < least {
		e.invalid(name, fmt.Sprintf("a whole number of at least %d", least))
		return fallback
	}
	return int(value)
}

// milliseconds is integer for a duration.
func (e environment) milliseconds(name string, least int, fallback time.Duration) time.Duration {
	return time.Duration(e.integer(name, least, int(fallback.Milliseconds()))) * time.Millisecond
}
