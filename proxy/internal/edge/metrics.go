package edge

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/holdfastdb/holdfast/proxy/internal/wire"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// Metrics holds the metrics of client calls. They use etcd's names where the meaning is the same.
type Metrics struct {
	started   *prometheus.CounterVec
	finished  *prometheus.CounterVec
	received  *prometheus.CounterVec
	sent      *prometheus.CounterVec
	broken    *prometheus.CounterVec
	seconds   *prometheus.HistogramVec // nil unless extensive
	sentBytes prometheus.Counter
	gotBytes  prometheus.Counter
	hasLeader prometheus.Gauge

	// SharedReads is for fetch.Config.
	SharedReads             prometheus.Counter
	unaryCalls, streamCalls *clientVersions
}

// NewMetrics creates and registers the metrics. extensive adds a latency histogram, like etcd's
// --metrics=extensive.
func NewMetrics(registerer prometheus.Registerer, extensive bool) *Metrics {
	factory := promauto.With(registerer)
	counter := func(name, help string) prometheus.Counter {
		return factory.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	}
	counters := func(name, help string, labels ...string) *prometheus.CounterVec {
		return factory.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
	}
	labels := []string{"grpc_type", "grpc_service", "grpc_method"}
	requests := counters("etcd_server_client_requests_total",
		"Total number of client requests, by the client's API version.", "type", "client_api_version")
	m := &Metrics{
		started: counters("grpc_server_started_total", "Total number of RPCs started on the server.", labels...),
		finished: counters("grpc_server_handled_total",
			"Total number of RPCs completed on the server, by code.", append(labels, "grpc_code")...),
		received: counters("grpc_server_msg_received_total", "Total number of messages received from clients.", labels...),
		sent:     counters("grpc_server_msg_sent_total", "Total number of messages sent to clients.", labels...),
		broken: counters("etcd_network_server_stream_failures_total",
			"Total number of stream send and receive failures, excluding client disconnects.", "Type", "API"),
		gotBytes:  counter("etcd_network_client_grpc_received_bytes_total", "Bytes of messages received from clients."),
		sentBytes: counter("etcd_network_client_grpc_sent_bytes_total", "Bytes of messages sent to clients."),
		hasLeader: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "etcd_server_has_leader", Help: "Whether or not a leader exists. 1 is existence, 0 is not.",
		}),
		SharedReads: counter("holdfast_proxy_shared_reads_total",
			"Range calls that used the fetch of an equal call instead of their own."),
	}
	m.unaryCalls, m.streamCalls = newClientVersions(requests, "unary"), newClientVersions(requests, "stream")
	// Replace the gauge of a node in the same process, because the proxy knows what the member's clients get.
	registerer.Unregister(m.hasLeader)
	registerer.MustRegister(m.hasLeader)
	if extensive {
		m.seconds = factory.NewHistogramVec(prometheus.HistogramOpts{
			Name: "grpc_server_handling_seconds", Help: "Response latency of RPCs that the server handled, in seconds.",
		}, labels)
	}
	return m
}

// SetHasLeader records whether clients are served as with a leader.
func (m *Metrics) SetHasLeader(known bool) {
	value := 0.0
	if known {
		value = 1
	}
	m.hasLeader.Set(value)
}

// methodCounts holds the counters of one method, with their labels resolved in advance.
type methodCounts struct {
	started, received, sent prometheus.Counter
	seconds                 prometheus.Observer // nil unless extensive
	codes                   [codes.Unauthenticated + 1]prometheus.Counter
	// notReceived and notSent are set only for watch and keepalive streams.
	notReceived, notSent prometheus.Counter
}

func (m *Metrics) method(service, name, kind string) *methodCounts {
	c := &methodCounts{
		started:  m.started.WithLabelValues(kind, service, name),
		received: m.received.WithLabelValues(kind, service, name), sent: m.sent.WithLabelValues(kind, service, name),
	}
	if api, ok := map[string]string{"Watch": "watch", "LeaseKeepAlive": "lease-keepalive"}[name]; ok { // etcd's names
		c.notReceived, c.notSent = m.broken.WithLabelValues("receive", api), m.broken.WithLabelValues("send", api)
	}
	if m.seconds != nil {
		c.seconds = m.seconds.WithLabelValues(kind, service, name)
	}
	for code := range c.codes {
		c.codes[code] = m.finished.WithLabelValues(kind, service, name, codes.Code(code).String())
	}
	return c
}

// Bytes returns the byte counters for the codec.
func (m *Metrics) Bytes() (sent, received wire.Counter) { return m.sentBytes, m.gotBytes }

// counted is a stream whose messages are counted.
type counted struct {
	grpc.ServerStream
	ctx     context.Context
	record  *record // nil for a bidirectional stream
	counts  *methodCounts
	records *recorder
	key     []byte // key under which sent messages count in the load statistics; nil if there is no single one
}

func (s *counted) Context() context.Context { return s.ctx }

// SendMsg sends a message and counts it.
func (s *counted) SendMsg(message any) error {
	if frame, ok := message.(*wire.Frame); ok {
		s.records.sampleMessage(s.ctx, frame, s.key)
	}
	err := s.ServerStream.SendMsg(message)
	s.count(err, s.counts.sent, s.counts.notSent)
	return err
}

// RecvMsg receives a message and counts it.
func (s *counted) RecvMsg(message any) error {
	err := s.ServerStream.RecvMsg(message)
	if s.record != nil && s.record.received == 0 {
		s.records.receive(s.record, message)
	}
	s.count(err, s.counts.received, s.counts.notReceived)
	return err
}

// count records the result of a send or receive. It is not a failure if the client has closed the
// stream or disconnected.
func (s *counted) count(err error, done, failed prometheus.Counter) {
	switch {
	case err == nil:
		done.Inc()
	case failed != nil && !errors.Is(err, io.EOF) && s.Context().Err() == nil:
		failed.Inc()
	}
}

// handled counts a call that has ended. exemplar is its trace, or zero.
func (c *methodCounts) handled(took time.Duration, exemplar trace.TraceID, err error) {
	if c.seconds != nil {
		stage.Observe(c.seconds, took, exemplar)
	}
	code := codes.OK
	if err != nil {
		code = status.Code(err)
	}
	if int(code) >= len(c.codes) {
		code = codes.Unknown
	}
	c.codes[code].Inc()
}
