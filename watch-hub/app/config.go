package app

import (
	"fmt"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/process"
)

// Config configures a watch-hub. Flags that have an etcd equivalent use etcd's name.
type Config struct {
	// Name identifies the hub in logs and in `holdfast status`. It defaults to the
	// hostname.
	Name string
	Zone string // the value of --zone
	// ConsensusEndpoints lists consensus nodes by peer URL or host:port. Other members are
	// discovered through them.
	ConsensusEndpoints []string
	// Address is the config.DialAddress at which proxies reach the hub. It defaults to the first
	// advertised peer URL, or else the first listen URL.
	Address string
	// WatchBufferBytes limits the size of the recent changes kept in memory.
	WatchBufferBytes uint

	// The remaining fields are declared by DeclareProcess, for a hub that runs as a separate
	// process.

	ListenPeerURLs    *config.URLs
	AdvertisePeerURLs *config.URLs
	ListenMetricsURLs *config.URLs
	NATSURL           string
	NATSFiles         process.NATSFiles
	Profiles          bool // serve profiles on the metrics URLs
	OTLPEndpoint      string
	LogLevel          *config.LogLevel
	endpoints         *config.URLs
}

const (
	defaultPeerURL     = "http://localhost:2380"
	defaultWatchBuffer = 4 << 20

	// WatchBufferBytesMin is the minimum value of Config.WatchBufferBytes.
	WatchBufferBytesMin = 1 << 20
)

// NewConfig returns the default configuration.
func NewConfig() *Config {
	return &Config{
		WatchBufferBytes:  defaultWatchBuffer,
		ListenPeerURLs:    config.NewURLs(config.Listen, defaultPeerURL),
		AdvertisePeerURLs: config.NewURLs(config.Advertise),
		ListenMetricsURLs: config.NewURLs(config.Listen),
		LogLevel:          config.NewLogLevel(),
		endpoints:         config.NewURLs(config.Advertise),
	}
}

// DeclareProcess declares the flags of a hub that runs as a separate process.
func (c *Config) DeclareProcess(set *config.Set) {
	set.Group("Watch-hub", func(f *pflag.FlagSet) {
		f.StringVar(&c.Name, "name", "", "Unique name of this watch-hub. Defaults to the host name.")
		f.Var(c.endpoints, "consensus-endpoints", "Peer URLs of one or more consensus nodes, as http[s]://host:port,... The other nodes are discovered from them.")
		f.Var(c.ListenPeerURLs, "listen-peer-urls", "URLs to listen on for requests from proxies.")
		f.Var(c.AdvertisePeerURLs, "advertise-peer-urls", "URL at which proxies reach this instance. Defaults to the first of --listen-peer-urls.")
		f.UintVar(&c.WatchBufferBytes, "watch-buffer-bytes", defaultWatchBuffer,
			"Bytes of recent changes to keep in memory for watches that are catching up.")
	})
	c.processFlags().Declare(set)
}

func (c *Config) processFlags() process.Flags {
	return process.Flags{
		Name: &c.Name, Zone: &c.Zone, MetricsURLs: c.ListenMetricsURLs, OTLPEndpoint: &c.OTLPEndpoint, Profiles: &c.Profiles, LogLevel: c.LogLevel,
		NATSURL: &c.NATSURL, NATSFiles: &c.NATSFiles,
	}
}

// Finish fills in derived settings and validates the configuration. Errors are of kind
// failure.Config.
func (c *Config) Finish() (err error) {
	if len(c.ConsensusEndpoints) == 0 && c.endpoints != nil {
		c.ConsensusEndpoints = c.endpoints.Strings()
	}
	if c.Name == "" {
		if c.Name, err = config.HostName("--name"); err != nil {
			return err
		}
	}
	switch {
	case len(c.ConsensusEndpoints) == 0:
		return failure.New(failure.Config, "--consensus-endpoints is missing: set it to the peer URL of at least one consensus node")
	case c.WatchBufferBytes < WatchBufferBytesMin:
		return failure.New(failure.Config, fmt.Sprintf("--watch-buffer-bytes must be at least %d", WatchBufferBytesMin))
	}
	if c.Address == "" {
		return c.finishAddress()
	}
	return nil
}

// finishAddress sets the address at which proxies reach the hub.
func (c *Config) finishAddress() (err error) {
	if advertised := c.AdvertisePeerURLs.DialAddresses(); len(advertised) > 0 {
		c.Address = advertised[0]
		return nil
	}
	c.Address, err = config.DefaultPeerAddress(c.ListenPeerURLs)
	return err
}
