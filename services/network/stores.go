package network

import (
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/network/certs"
)

// pollInterval is the time between checks of the credential files. Handshakes check them too, but
// an invalid file must be logged even while no connection is opened.
const pollInterval = time.Second

// stores holds the credentials that a process has loaded, polls their files and reports their expiry.
type stores struct {
	logger *slog.Logger
	polled func() // called after each poll

	mu     sync.Mutex
	byRole map[string]*certs.Store
	poll   *time.Timer // nil until the first load, and after close
}

// load loads the credentials of a role, in place of any earlier ones.
func (s *stores) load(role string, config certs.Config) (*certs.Store, error) {
	store, err := certs.Load(config, s.logger)
	if err != nil {
		return nil, failure.Wrap(failure.Config, role+" TLS", err)
	}
	if config.CertFile+config.ClientCertFile+config.CAFile+config.CRLFile == "" {
		return store, nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byRole == nil {
		s.byRole, s.poll = map[string]*certs.Store{}, time.AfterFunc(pollInterval, s.reload)
	}
	s.byRole[role] = store
	return store, nil
}

func (s *stores) reload() {
	for _, store := range s.snapshot() {
		store.Certificates()
	}
	s.polled()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.poll != nil {
		s.poll.Reset(pollInterval)
	}
}

// problems returns the warnings about files that cannot be used.
func (s *stores) problems() (warnings []string) {
	for _, store := range s.snapshot() {
		for _, err := range store.Problems() {
			warnings = append(warnings, strings.ToValidUTF8(err.Error(), "?")+certs.ProblemAdvice)
		}
	}
	slices.Sort(warnings)
	return slices.Compact(warnings)
}

// get returns the credentials of a role, or nil if it has loaded no file.
func (s *stores) get(role string) *certs.Store {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byRole[role]
}

func (s *stores) snapshot() map[string]*certs.Store {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.byRole)
}

func (s *stores) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.poll != nil {
		s.poll.Stop()
		s.poll = nil
	}
}

// LoadTLS loads credentials for connections that are made outside the Network, such as those of NATS.
// It polls their files and reports their expiry under the given role. The error is of kind
// failure.Config.
func (n *Network) LoadTLS(role string, config certs.Config) (*certs.Store, error) {
	return n.stores.load(role, config)
}

// Collector returns the metric with the expiry time of each certificate file in use.
func (n *Network) Collector() prometheus.Collector {
	return expiryCollector{n.stores, prometheus.NewDesc("holdfast_tls_certificate_expiry_timestamp_seconds",
		"Unix time at which the first of the certificates loaded from a certificate file or CA bundle expires.", []string{"role", "file"}, nil)}
}

type expiryCollector struct {
	stores *stores
	desc   *prometheus.Desc
}

// Describe implements prometheus.Collector.
func (c expiryCollector) Describe(descs chan<- *prometheus.Desc) { descs <- c.desc }

// Collect implements prometheus.Collector.
func (c expiryCollector) Collect(metrics chan<- prometheus.Metric) {
	for role, store := range c.stores.snapshot() {
		for file, certificates := range store.Certificates() {
			metrics <- prometheus.MustNewConstMetric(c.desc, prometheus.GaugeValue, float64(firstExpiry(certificates).Unix()), role, strings.ToValidUTF8(file, "?"))
		}
	}
}
