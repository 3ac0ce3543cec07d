// Package logging creates the process's logger, which writes one JSON object per line and includes
// the current trace ID.
//
// Pass the logger explicitly; Holdfast never sets slog's default logger. Use InfoContext and the
// other context methods where a context is available, because only they can add the trace ID.
package logging

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"path"
	"slices"
	"strings"

	"go.opentelemetry.io/otel/trace"

	"github.com/holdfastdb/holdfast/services/config"
)

// Attribute keys added to log lines that belong to a sampled trace.
const (
	TraceKey = "trace_id"
	SpanKey  = "span_id"
)

// New returns a logger that writes records at or above level to w. A non-empty component is added
// to each record as the attribute "component". Level names are in lower case and include etcd's
// "panic" and "fatal" above "error". Each record also has etcd's keys "ts" and "caller". Credentials in URLs
// are masked.
func New(w io.Writer, level slog.Level, component string) *slog.Logger {
	return newLogger(traced{slog.NewJSONHandler(escaping{w}, options(level)), true}, component)
}

// NewConsole is like New, but writes key=value pairs for people to read.
func NewConsole(w io.Writer, level slog.Level, component string) *slog.Logger {
	return newLogger(traced{slog.NewTextHandler(w, options(level)), false}, component)
}

// escaping is a writer that applies EscapeJSON. Each write must be a whole line.
type escaping struct{ io.Writer }

func (e escaping) Write(line []byte) (int, error) {
	if _, err := e.Writer.Write(EscapeJSON(line)); err != nil {
		return 0, err
	}
	return len(line), nil
}

func options(level slog.Level) *slog.HandlerOptions {
	return &slog.HandlerOptions{Level: level, AddSource: true, ReplaceAttr: rewrite}
}

func newLogger(handler slog.Handler, component string) *slog.Logger {
	logger := slog.New(handler)
	if component != "" {
		logger = logger.With("component", component)
	}
	return logger
}

// rewrite names levels and callers as etcd does and masks credentials in URLs.
func rewrite(_ []string, a slog.Attr) slog.Attr {
	switch value := a.Value.Any().(type) {
	case slog.Level:
		return slog.String(a.Key, levelName(value))
	case *slog.Source:
		return slog.String("caller", fmt.Sprintf("%s/%s:%d", path.Base(path.Dir(value.File)), path.Base(value.File), value.Line))
	case string:
		return slog.String(a.Key, config.Redact(value))
	case error:
		return slog.String(a.Key, config.Redact(value.Error()))
	case []string:
		masked := slices.Clone(value)
		for i := range masked {
			masked[i] = config.Redact(masked[i])
		}
		return slog.Any(a.Key, masked)
	}
	return a
}

func levelName(level slog.Level) string {
	switch {
	case level >= config.LevelFatal:
		return "fatal"
	case level >= config.LevelPanic:
		return "panic"
	}
	return strings.ToLower(level.String())
}

// traced is a slog.Handler that adds trace and span IDs, and etcd's timestamp if ts is set.
type traced struct {
	slog.Handler
	ts bool
}

// Handle adds the IDs if ctx has a sampled span. An unsampled trace could not be looked up.
func (t traced) Handle(ctx context.Context, record slog.Record) error {
	if t.ts {
		record.AddAttrs(slog.String("ts", record.Time.Format("2006-01-02T15:04:05.000000Z0700")))
	}
	if sc := trace.SpanContextFromContext(ctx); sc.IsSampled() && sc.IsValid() {
		record.AddAttrs(slog.String(TraceKey, sc.TraceID().String()), slog.String(SpanKey, sc.SpanID().String()))
	}
	return t.Handler.Handle(ctx, record)
}

// WithAttrs implements slog.Handler. The derived handler also adds the IDs.
func (t traced) WithAttrs(attrs []slog.Attr) slog.Handler {
	return traced{t.Handler.WithAttrs(attrs), t.ts}
}

// WithGroup implements slog.Handler. The derived handler also adds the IDs.
func (t traced) WithGroup(name string) slog.Handler { return traced{t.Handler.WithGroup(name), t.ts} }
