package standalone

import (
	"fmt"

	"go.etcd.io/etcd/pkg/v3/netutil"

	consensus "github.com/holdfastdb/holdfast/consensus-node/app"
	lease "github.com/holdfastdb/holdfast/lease-service/app"
	proxy "github.com/holdfastdb/holdfast/proxy/app"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/process"
)

// settings holds the services' configurations, filled from one set of flags.
type settings struct {
	node  *consensus.Config
	proxy *proxy.Config
	lease *lease.Config

	bus busSettings

	flags *config.Set
	// embedded is set for a member inside another program, whose name and working directory mean nothing to it.
	embedded bool
	// ignoredDataDirs hold data and could have been the data directory; see chooseDataDir.
	ignoredDataDirs []string
}

// feedBuffer is how many bytes of recent changes the node retains for watches: half of the
// default for a node in the split system. An in-process watch-hub misses no changes during a
// network outage, and retained changes lengthen garbage collections, which delays puts. Watches
// that are further behind read from the database.
const feedBuffer = 2 << 20

func newSettings() *settings {
	s := &settings{node: consensus.NewConfig(), proxy: proxy.NewConfig(), lease: lease.NewConfig()}
	s.node.FeedBufferBytes = feedBuffer
	s.node.ListenMetricsURLs = s.proxy.ListenMetricsURLs // the node serves them while it waits to join
	return s
}

// processFlags keeps the shared settings in the proxy's Config.
func (s *settings) processFlags() process.Flags {
	p := s.proxy
	return process.Flags{
		Name: &s.node.Name, MetricsURLs: p.ListenMetricsURLs, OTLPEndpoint: &p.OTLPEndpoint, SampleRatio: &p.OTLPSampleRatio,
		Zone: &s.node.Zone, Profiles: &p.Profiles, LogLevel: p.LogLevel, Metrics: p.Metrics,
	}
}

func (s *settings) declare(set *config.Set) {
	s.flags = set
	s.node.DeclareMember(set)
	s.proxy.DeclareClients(set)
	set.Group("Leases", s.lease.DeclareClock)
	set.Group("Bus", s.bus.declare)
	s.processFlags().Declare(set)
}

// finish propagates shared settings between the services' configurations and validates them.
func (s *settings) finish(outcome config.Outcome) error {
	var unadvertised error
	if !outcome.File && outcome.Has("listen-client-urls") && !outcome.Has("advertise-client-urls") { // as in etcd, a file is exempt
		unadvertised = failure.New(failure.Config, "--advertise-client-urls is required when --listen-client-urls is set: set it to the URLs that clients use")
	}
	if err := s.chooseDataDir(); err != nil {
		return err
	}
	if err := config.Join(unadvertised, s.bus.validate(), s.node.Finish()); err != nil {
		return err
	}
	if err := config.Join(s.introduce(), s.defaultClientURL()); err != nil {
		return err
	}
	p := s.proxy
	p.Name, p.AdvertiseClientURLs = s.node.Name, s.node.AdvertiseClientURLs
	p.ElectionMs, p.RequestBytesMax = s.node.ElectionMs, s.node.RequestBytesMax
	p.Zone, s.lease.Zone = s.node.Zone, s.node.Zone
	s.lease.Name, s.lease.AdvertisePeerURLs = s.node.Name, s.node.AdvertisePeerURLs
	return config.Join(p.Finish(), s.lease.Finish())
}

// defaultClientURL advertises the address of the default route instead of localhost if the member listens on
// 0.0.0.0. As in etcd, that also applies if the default is spelled out.
func (s *settings) defaultClientURL() error {
	if s.node.AdvertiseClientURLs.String() != consensus.NewConfig().AdvertiseClientURLs.String() {
		return nil
	}
	if routed := config.RoutedURL(s.proxy.ListenClientURLs, netutil.GetDefaultHost); routed != "" {
		return s.node.AdvertiseClientURLs.Set(routed)
	}
	return nil
}

// introduce gives the other services the addresses of the node and its peers.
func (s *settings) introduce() error {
	endpoints, err := s.node.PeerURLs()
	if err != nil {
		return err
	}
	own := s.node.AdvertisePeerURLs.DialAddresses()
	if len(own) == 0 {
		return failure.New(failure.Config, fmt.Sprintf("--initial-advertise-peer-urls is empty: set it to the URLs at which other members reach %s", s.node.Name))
	}
	s.proxy.Own, s.proxy.ConsensusEndpoints, s.lease.ConsensusEndpoints = own[0], endpoints, endpoints
	return nil
}
