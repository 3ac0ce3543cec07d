package telemetry

import (
	"log/slog"

	"github.com/go-logr/logr"
)

// sdkLog is the SDK's own logger. It passes on only the message of an error, because the details quote
// variables, which may hold an API key. It implements logr.LogSink.
type sdkLog struct{ logger *slog.Logger }

func (l sdkLog) Error(_ error, message string, _ ...any) {
	if message != "parse url" { // the SDK rejects host:port, but this package parses the endpoint itself
		l.logger.Warn("tracing cannot use one of the OTEL_ variables", "step", message)
	}
}

func (sdkLog) Init(logr.RuntimeInfo)            {}
func (sdkLog) Enabled(int) bool                 { return false }
func (sdkLog) Info(int, string, ...any)         {}
func (l sdkLog) WithValues(...any) logr.LogSink { return l }
func (l sdkLog) WithName(string) logr.LogSink   { return l }
