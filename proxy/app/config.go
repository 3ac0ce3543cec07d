package app

import (
	"fmt"
	"math"
	"time"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/proxy/internal/fanout"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/failure"
	"github.com/holdfastdb/holdfast/services/process"
)

// Config is what a proxy is told. Flags have etcd's names and defaults where the thing is etcd's.
type Config struct {
	// Name stands in the announcements and logs of the other services.
	Name string
	// ListenClientURLs are bound unless Dependencies bring listeners.
	ListenClientURLs *config.URLs
	// AdvertiseClientURLs are told when the proxy is ready.
	AdvertiseClientURLs *config.URLs
	// ConsensusEndpoints are peer URLs of consensus nodes, in order of preference for serializable reads; further
	// members are learned from them.
	ConsensusEndpoints []string
	// Own is the host:port of the consensus node in whose process the proxy runs; empty for a process of its own. That node
	// answers reads, and what is asked of one member. The lease-service there has the Name of the proxy.
	Own string
	// ElectionMs is the election timeout of the cluster in milliseconds: it bounds calls and, three times over, streams
	// that require a leader.
	ElectionMs uint
	// RequestBytesMax is the largest request in bytes, without gRPC's overhead.
	RequestBytesMax uint
	// WatchBufferBytes bounds the events that wait for one client stream.
	WatchBufferBytes uint
	// WatchNotifyInterval is the time between notices to idle watches that asked for them.
	WatchNotifyInterval time.Duration
	// RemovalTime is how long a lease-service that is not heard of may acknowledge keepalives; 0 is the cluster's
	// default.
	RemovalTime time.Duration
	Metrics     *config.Choice
	// DrainDelay is how long a proxy that is to end goes on as ever after its health says no: what balances calls must notice before
	// connections are asked to go.
	DrainDelay time.Duration
	// StreamsMax bounds the calls and streams of one client connection at a time; 0 is no bound.
	StreamsMax uint32
	// DrainTimeout bounds how long calls and streams may go on after that; 0 is the server's default.
	DrainTimeout time.Duration
	// ConnectionAgeMax is when a client is asked to connect again; 0 is never. ConnectionGrace is how long its streams may stay; 0 is
	// without bound.
	ConnectionAgeMax, ConnectionGrace time.Duration

	// What follows is declared by DeclareProcess, for a proxy that is a process of its own.

	ListenMetricsURLs *config.URLs
	Profiles          bool // serve profiles on the client and metrics URLs
	OTLPEndpoint      string
	OTLPSampleRatio   float64
	LogLevel          *config.LogLevel
	endpoints         *config.URLs
}

// Defaults that etcd has too, and our own.
const (
	defaultClientURL    = "http://localhost:2379"
	defaultElectionMs   = 1000
	defaultRequestBytes = 1_572_864
	defaultWatchBuffer  = 16 << 20
	// requestOverhead is what gRPC may add to a request, as etcd allows it.
	requestOverhead = 512 << 10
	// requestBytesMost leaves room, in the 64 MiB that a node takes as one message, for requestOverhead and for what goes with a call. A larger
	// message ends the stream and every call on it.
	requestBytesMost = 62 << 20
	// requestBase and two election timeouts bound a call, as in etcd.
	requestBase = 5 * time.Second
	// defaultDrain is what a stop takes where clients watch.
	defaultDrain = time.Second
	// watchBufferMin is room for one response.
	watchBufferMin = 1 << 20
)

// NewConfig gives the defaults.
func NewConfig() *Config {
	return &Config{
		ListenClientURLs:    config.NewURLs(config.Listen, defaultClientURL),
		AdvertiseClientURLs: config.NewURLs(config.Advertise, defaultClientURL),
		ElectionMs:          defaultElectionMs,
		RequestBytesMax:     defaultRequestBytes,
		WatchBufferBytes:    defaultWatchBuffer,
		WatchNotifyInterval: fanout.NotifyIntervalDefault,
		Metrics:             config.NewChoice("basic", "extensive"),
		ListenMetricsURLs:   config.NewURLs(config.Listen),
		LogLevel:            config.NewLogLevel(),
		endpoints:           config.NewURLs(config.Advertise),
	}
}

// DeclareClients declares the flags of the client side, which standalone has too.
func (c *Config) DeclareClients(set *config.Set) {
	set.Group("Clients", func(f *pflag.FlagSet) {
		f.Var(c.ListenClientURLs, "listen-client-urls", "URLs to listen on for client requests.")
		f.Uint32Var(&c.StreamsMax, "max-concurrent-streams", math.MaxUint32,
			"Maximum concurrent calls and streams per client connection. Limits the responses buffered for a slow client.")
		f.UintVar(&c.WatchBufferBytes, "watch-buffer-bytes", defaultWatchBuffer,
			"Maximum bytes of events queued per watch stream. Above it, a slow client's watches pause and catch up later.")
		f.DurationVar(&c.WatchNotifyInterval, "watch-progress-notify-interval", fanout.NotifyIntervalDefault,
			"Interval between progress notifications for idle watches that request them.")
	})
}

// DeclareProcess declares the flags of a proxy that is a process of its own.
func (c *Config) DeclareProcess(set *config.Set) {
	set.Group("Proxy", func(f *pflag.FlagSet) {
		f.StringVar(&c.Name, "name", "", "Name of this proxy. Defaults to the host name.")
		f.Var(c.AdvertiseClientURLs, "advertise-client-urls", "URLs at which clients reach this proxy, as reported when it is ready.")
		f.Var(c.endpoints, "consensus-endpoints", "Peer URLs of one or more consensus nodes, as http://host:port,... The other nodes are discovered from them.")
		f.UintVar(&c.ElectionMs, "election-timeout", defaultElectionMs, "Election timeout of the consensus nodes, in milliseconds. Request timeouts are derived from it.")
		f.UintVar(&c.RequestBytesMax, "max-request-bytes", defaultRequestBytes, "Maximum size of a client request, in bytes.")
		f.DurationVar(&c.DrainDelay, "drain-delay", 0,
			"Time to keep serving after SIGTERM while /health fails, so that load balancers stop sending new connections.")
		f.DurationVar(&c.DrainTimeout, "drain-timeout", defaultDrain,
			"Time that calls and streams get to finish after --drain-delay. Remaining streams are then closed, and clients resume them on another proxy.")
		f.DurationVar(&c.ConnectionAgeMax, "max-connection-age", 0,
			"Age at which a client connection is asked to reconnect, which rebalances clients across proxies. 0 means never.")
		f.DurationVar(&c.ConnectionGrace, "max-connection-age-grace", 0,
			"Time that streams may stay on a connection after --max-connection-age. 0 means no limit.")
	})
	c.processFlags().Declare(set)
}

func (c *Config) processFlags() process.Flags {
	return process.Flags{
		Name: &c.Name, MetricsURLs: c.ListenMetricsURLs, OTLPEndpoint: &c.OTLPEndpoint, Profiles: &c.Profiles, LogLevel: c.LogLevel,
		SampleRatio: &c.OTLPSampleRatio, Metrics: c.Metrics,
	}
}

// Finish fills in what depends on other settings and checks them. The error is of kind failure.Config.
func (c *Config) Finish() error {
	if len(c.ConsensusEndpoints) == 0 && c.endpoints != nil {
		c.ConsensusEndpoints = c.endpoints.Strings()
	}
	if c.Name == "" {
		host, err := config.HostName("--name")
		if err != nil {
			return err
		}
		c.Name = host
	}
	switch {
	case c.DrainDelay < 0 || c.DrainTimeout < 0 || c.ConnectionAgeMax < 0 || c.ConnectionGrace < 0:
		return failure.New(failure.Config, "--drain-delay, --drain-timeout, --max-connection-age and --max-connection-age-grace must not be negative")
	case len(c.ConsensusEndpoints) == 0:
		return failure.New(failure.Config, "--consensus-endpoints is missing: set it to the peer URL of at least one consensus node")
	case c.RequestBytesMax == 0:
		return failure.New(failure.Config, "--max-request-bytes must be at least 1")
	case c.RequestBytesMax > requestBytesMost:
		return failure.New(failure.Config, fmt.Sprintf(
			"--max-request-bytes=%d exceeds the message limit of consensus nodes: it must be at most %d", c.RequestBytesMax, requestBytesMost))
	case c.WatchBufferBytes < watchBufferMin:
		return failure.New(failure.Config, fmt.Sprintf("--watch-buffer-bytes must be at least %d", watchBufferMin))
	}
	// The heartbeat is the nodes' business; here the election timeout alone counts.
	return config.CheckElection(1, c.ElectionMs)
}

func (c *Config) election() time.Duration { return time.Duration(c.ElectionMs) * time.Millisecond }
