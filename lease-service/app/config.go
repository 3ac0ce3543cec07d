package app

import (
	"fmt"
	"strings"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/lease-service/internal/assignment"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/process"
)

// Config is the configuration of an instance.
type Config struct {
	// Name identifies the instance in the lease-service membership. Of the instances that share a name, one
	// is a member and the others are passive.
	Name string
	Zone string // the value of --zone
	// ConsensusEndpoints are peer URLs of consensus nodes; further members are learned from them.
	ConsensusEndpoints []string
	// AdvertisePeerURLs is where proxies reach the instance. Only the first URL is used.
	AdvertisePeerURLs *config.URLs

	// DriftPercent limits the difference between clock rates in the cluster. The time for which a confirmed
	// heartbeat lets the instance acknowledge keepalives is shortened by this percentage.
	DriftPercent uint

	// DeclareProcess declares the remaining fields, which apply only to a separate process.

	ListenPeerURLs    *config.URLs
	ListenMetricsURLs *config.URLs
	NATSURL           string
	NATSFiles         process.NATSFiles
	Profiles          bool // serve profiles on the metrics URLs
	OTLPEndpoint      string
	OTLPSampleRatio   float64
	LogLevel          *config.LogLevel
	endpoints         *config.URLs
}

const defaultPeerURL = "http://localhost:2390"

// NewConfig returns the default configuration.
func NewConfig() *Config {
	return &Config{
		AdvertisePeerURLs: config.NewURLs(config.Advertise),
		DriftPercent:      uint(assignment.DriftDefault),
		ListenPeerURLs:    config.NewURLs(config.Listen, defaultPeerURL),
		ListenMetricsURLs: config.NewURLs(config.Listen),
		LogLevel:          config.NewLogLevel(),
		endpoints:         config.NewURLs(config.Advertise),
	}
}

// DeclareClock declares the clock flags, for both a separate and an embedded instance.
func (c *Config) DeclareClock(f *pflag.FlagSet) {
	f.UintVar(&c.DriftPercent, "lease-clock-drift-percent", c.DriftPercent,
		"Maximum difference between the clock rates of any two hosts, in percent (1 to 50). "+
			"Applies to the keepalives that this process answers, and may differ between processes.")
}

// DeclareProcess declares the flags of an instance that runs as a separate process.
func (c *Config) DeclareProcess(set *config.Set) {
	set.Group("Lease service", func(f *pflag.FlagSet) {
		f.StringVar(&c.Name, "name", "", "Unique name of this lease-service. Defaults to the host name.")
		f.Var(c.endpoints, "consensus-endpoints", "Peer URLs of one or more consensus nodes, as http[s]://host:port,... The other nodes are discovered from them.")
		f.Var(c.ListenPeerURLs, "listen-peer-urls", "URLs to listen on for requests from proxies.")
		f.Var(c.AdvertisePeerURLs, "advertise-peer-urls", "URL at which proxies reach this instance. Defaults to the first of --listen-peer-urls.")
		c.DeclareClock(f)
	})
	c.processFlags().Declare(set)
}

func (c *Config) processFlags() process.Flags {
	return process.Flags{
		Name: &c.Name, Zone: &c.Zone, MetricsURLs: c.ListenMetricsURLs, OTLPEndpoint: &c.OTLPEndpoint, Profiles: &c.Profiles, LogLevel: c.LogLevel,
		NATSURL: &c.NATSURL, NATSFiles: &c.NATSFiles, SampleRatio: &c.OTLPSampleRatio,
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
	if drift := assignment.Drift(min(c.DriftPercent, 100)); drift < assignment.DriftLeast || drift > assignment.DriftMost {
		return failure.New(failure.Config, fmt.Sprintf("--lease-clock-drift-percent is %d: must be %d to %d", c.DriftPercent,
			assignment.DriftLeast, assignment.DriftMost))
	}
	if len(c.ConsensusEndpoints) == 0 {
		return failure.New(failure.Config, "--consensus-endpoints is missing: set it to the peer URL of at least one consensus node")
	}
	if len(c.AdvertisePeerURLs.List()) > 0 {
		return nil
	}
	address, err := config.DefaultPeerAddress(c.ListenPeerURLs)
	if err != nil {
		return err
	}
	if !strings.Contains(address, "://") {
		address = "http://" + address
	}
	return c.AdvertisePeerURLs.Set(address)
}

// address returns the advertised config.DialAddress.
func (c *Config) address() string { return c.AdvertisePeerURLs.DialAddresses()[0] }
