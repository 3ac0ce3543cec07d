package telemetry_test

import (
	"context"
	"log/slog"
	"net"
	"runtime/debug"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfastdb/holdfast/services/observe/telemetry"
)

// setenv sets variables from text such as "A=1 B=2". A name that starts with "_" continues OTEL_EXPORTER_OTLP.
func setenv(t *testing.T, text string) {
	t.Helper()
	for pair := range strings.FieldsSeq(text) {
		name, value, _ := strings.Cut(pair, "=")
		if name[0] == '_' {
			name = "OTEL_EXPORTER_OTLP" + name
		}
		t.Setenv(name, value)
	}
}

// startSilent starts tracing with variables in which HOST is a receiver that never answers, and returns that too.
func startSilent(t *testing.T, variables string, config telemetry.Config) (*telemetry.Telemetry, net.Listener) {
	t.Helper()
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	setenv(t, strings.ReplaceAll(variables, "HOST", listener.Addr().String()))
	config.OTLPEndpoint = strings.ReplaceAll(config.OTLPEndpoint, "HOST", listener.Addr().String())
	tel, err := telemetry.Start(t.Context(), config)
	require.NoError(t, err)
	t.Cleanup(func() {
		require.NoError(t, listener.Close())
		ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), 50*time.Millisecond)
		defer cancel()
		_ = tel.Shutdown(ctx) // nothing can be exported
	})
	return tel, listener
}

func TestWhichEndpointsUseTLS(t *testing.T) {
	for _, c := range []struct {
		flag, variables string
		tls             bool
	}{
		{"", "_ENDPOINT=HOST _INSECURE=false", true},
		{"", "_ENDPOINT=HOST _INSECURE=yes", true},
		{"", "_ENDPOINT=HOST _INSECURE=true _TRACES_INSECURE=FALSE", true},
		{"", "_ENDPOINT=HOST _CERTIFICATE=/missing", true},
		{"", "_ENDPOINT=HOST _INSECURE=True", false},
		{"", "_ENDPOINT=HOST", false},
		{"", "_ENDPOINT=http://HOST _INSECURE=false", false},
		{"", "_ENDPOINT=https://HOST _INSECURE=true", true},
		{"", "_ENDPOINT=https://HOST _INSECURE=true _PROTOCOL=http/protobuf", true},
		{"", "_ENDPOINT=http://HOST _INSECURE=false _PROTOCOL=HTTP/protobuf", false},
		{"HOST", "_INSECURE=false", true},
		{"HOST", "", false},
	} {
		t.Run(c.flag+c.variables, func(t *testing.T) {
			tel, listener := startSilent(t, c.variables+" OTEL_BSP_SCHEDULE_DELAY=1",
				telemetry.Config{OTLPEndpoint: c.flag, SampleRatio: 1})
			require.True(t, tel.Enabled())
			_, span := tel.TracerProvider().Tracer("test").Start(t.Context(), "put")
			span.End()
			conn, err := listener.Accept()
			require.NoError(t, err)
			defer conn.Close()
			var first [1]byte
			_, err = conn.Read(first[:])
			require.NoError(t, err)
			const handshakeRecord = 22
			require.Equal(t, c.tls, first[0] == handshakeRecord)
		})
	}
}

func TestSamplersAndKeptSpans(t *testing.T) {
	for variables, want := range map[string]struct{ ordinary, kept bool }{
		"OTEL_TRACES_SAMPLER=Always_On":                                          {true, true},
		"OTEL_TRACES_SAMPLER=parentbased_always_off":                             {false, false},
		"OTEL_TRACES_SAMPLER=traceidratio OTEL_TRACES_SAMPLER_ARG=1e-15":         {false, true},
		"OTEL_TRACES_SAMPLER=traceidratio OTEL_TRACES_SAMPLER_ARG=NaN":           {true, true},
		"OTEL_TRACES_SAMPLER=parentbased_traceidratio OTEL_TRACES_SAMPLER_ARG=0": {false, false},
		"OTEL_TRACES_SAMPLER=unknown":                                            {true, true},
		"OTEL_TRACES_EXPORTER=console,OTLP":                                      {true, true},
		"OTEL_TRACES_EXPORTER=otlp/stdout":                                       {false, false},
		"OTEL_SDK_DISABLED=1":                                                    {true, true},
	} {
		t.Run(variables, func(t *testing.T) {
			tel, _ := startSilent(t, variables+" _ENDPOINT=http://HOST", telemetry.Config{SampleRatio: 1})
			tracer := tel.TracerProvider().Tracer("test")
			_, ordinary := tracer.Start(t.Context(), "put")
			defer ordinary.End()
			ctx, kept := tracer.Start(t.Context(), "put", trace.WithAttributes(attribute.String("holdfast.kept", "slow")))
			defer kept.End()
			_, child := tracer.Start(ctx, "fsync")
			defer child.End()
			require.Equal(t, []bool{want.ordinary, want.kept, want.kept},
				[]bool{ordinary.IsRecording(), kept.IsRecording(), child.IsRecording()})
		})
	}
}

func TestTheQueueFollowsItsVariable(t *testing.T) {
	tel, _ := startSilent(t, "_ENDPOINT=http://HOST _TIMEOUT=0 OTEL_BSP_MAX_QUEUE_SIZE=10",
		telemetry.Config{SampleRatio: 1})
	for range 25 {
		_, span := tel.TracerProvider().Tracer("test").Start(t.Context(), "put")
		span.End()
	}
	require.EqualValues(t, 15, tel.Dropped())
}

// sharedLog is safe for concurrent use. OpenTelemetry has one error handler for the process, so the exporter of
// an earlier test can still write to the log of a later one.
type sharedLog struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *sharedLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(line)
}

func (l *sharedLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

func TestAMistypedHeaderIsReportedWithoutItsValue(t *testing.T) {
	var log sharedLog
	config := telemetry.Config{Logger: slog.New(slog.NewTextHandler(&log, nil))}
	startSilent(t, "_ENDPOINT=http://HOST _HEADERS=Authorization:SECRET", config)
	require.Contains(t, log.String(), "parse headers")
	require.NotContains(t, log.String(), "SECRET")
}

func TestTheQueueFollowsTheMemoryLimit(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(64 << 20))
	tel, _ := startSilent(t, "_ENDPOINT=http://HOST _TIMEOUT=0", telemetry.Config{SampleRatio: 1})
	for range 1024 + 5 {
		_, span := tel.TracerProvider().Tracer("test").Start(t.Context(), "put")
		span.End()
	}
	require.EqualValues(t, 5, tel.Dropped())
}

func TestNoNumberThatTheSDKReadsStopsTheProcess(t *testing.T) {
	for _, name := range []string{
		"BSP_MAX_QUEUE_SIZE", "BSP_MAX_EXPORT_BATCH_SIZE", "BSP_SCHEDULE_DELAY", "BSP_EXPORT_TIMEOUT",
		"ATTRIBUTE_COUNT_LIMIT", "ATTRIBUTE_VALUE_LENGTH_LIMIT", "SPAN_EVENT_COUNT_LIMIT", "SPAN_LINK_COUNT_LIMIT",
		"EVENT_ATTRIBUTE_COUNT_LIMIT", "LINK_ATTRIBUTE_COUNT_LIMIT", "EXPORTER_OTLP_TIMEOUT",
	} {
		t.Run(name, func(t *testing.T) {
			for _, value := range []string{"-1", "0", "x", "2147483647", "9223372036854775807"} {
				tel, _ := startSilent(t, "_ENDPOINT=http://HOST OTEL_"+name+"="+value, telemetry.Config{SampleRatio: 1})
				_, span := tel.TracerProvider().Tracer("test").Start(t.Context(), "put")
				require.True(t, span.IsRecording(), value)
				span.AddEvent("event")
				span.SetName("never ended, so that the shutdown has nothing to wait for")
			}
		})
	}
}
