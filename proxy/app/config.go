package app

import (
	"fmt"
	"math"
	"net/netip"
	"slices"
	"time"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/proxy/internal/edge"
	"github.com/holdfastdb/holdfast/proxy/internal/watch/fanout"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/observe/stage"
	"github.com/holdfastdb/holdfast/services/process"
)

// Config configures a proxy. Flags that have an etcd equivalent use etcd's name and default.
type Config struct {
	// Name identifies the proxy in announcements and in the logs of other services.
	Name string
	Zone string // the value of --zone
	// ListenClientURLs are bound unless Dependencies supplies listeners.
	ListenClientURLs *config.URLs
	HTTP             HTTPConfig
	console          consoleConfig
	proxyProtocol    proxyProtocolConfig
	// AdvertiseClientURLs are logged when the proxy is ready.
	AdvertiseClientURLs *config.URLs
	// ConsensusEndpoints lists peer URLs of consensus nodes, in order of preference for
	// serializable reads. Other members are discovered through them.
	ConsensusEndpoints []string
	// Own is the config.DialAddress of the consensus node in the proxy's process, or empty if the proxy runs
	// as a separate process. That node serves reads and per-member requests. The lease-service in
	// that process has the same Name as the proxy.
	Own string
	// ElectionMs is the cluster's election timeout in milliseconds. The request timeout is derived
	// from it, and streams that require a leader end after three election timeouts without one.
	ElectionMs uint
	// RequestBytesMax is the maximum request size in bytes, excluding gRPC's overhead.
	RequestBytesMax uint
	// WatchBufferBytes limits the size of the events buffered for one client stream.
	WatchBufferBytes uint
	// WatchNotifyInterval is the interval between progress notifications to idle watches that
	// requested them.
	WatchNotifyInterval time.Duration
	// SlowRequest is the duration above which a unary request is logged. 0 selects the default.
	SlowRequest time.Duration
	// PrefixDepth is the number of leading key segments by which load statistics are grouped. 0 turns them
	// off.
	PrefixDepth uint8
	// TrustedForwarders lists, as addresses or CIDR networks, the load balancers whose x-forwarded-for header
	// names the client.
	TrustedForwarders string
	forwarders        []netip.Prefix
	traceKeys         *config.Choice // nil unless the flags are declared
	// RemovalTime is how long a lease-service may acknowledge keepalives after losing contact with
	// the consensus tier. 0 selects the cluster's default.
	RemovalTime time.Duration
	Metrics     *config.Choice
	// DrainDelay is how long a stopping proxy keeps serving normally after its health checks start
	// to fail, so that load balancers notice before clients are asked to reconnect.
	DrainDelay time.Duration
	// StreamsMax limits the concurrent calls and streams of one client connection. 0 means no
	// limit.
	StreamsMax uint32
	// DrainTimeout limits how long calls and streams may continue after DrainDelay. 0 selects the
	// server's default.
	DrainTimeout time.Duration
	// ConnectionAgeMax is the connection age at which a client is asked to reconnect; 0 means
	// never. ConnectionGrace is how long its streams may then continue; 0 means no limit.
	ConnectionAgeMax, ConnectionGrace time.Duration
	keepalive                         keepaliveConfig
	spreadStreams                     bool

	// The remaining fields are declared by DeclareProcess, for a proxy that runs as a separate
	// process.

	ListenMetricsURLs *config.URLs
	Profiles          bool // serve profiles on the client and metrics URLs
	OTLPEndpoint      string
	OTLPSampleRatio   float64
	LogLevel          *config.LogLevel
	endpoints         *config.URLs
}

// Defaults and limits. Some match etcd's.
const (
	defaultClientURL    = "http://localhost:2379"
	defaultElectionMs   = 1000
	defaultRequestBytes = 1_572_864
	slowRequestDefault  = 300 * time.Millisecond
	defaultPrefixDepth  = 2
	defaultWatchBuffer  = 16 << 20
	// requestOverhead is the allowance for gRPC's overhead on a request, as in etcd.
	requestOverhead = 512 << 10
	// requestBytesMost is the largest --max-request-bytes of a node, whose message limit leaves space for
	// requestOverhead and the rest of a batch. A larger message would end the stream and every call on it.
	requestBytesMost = 512 << 20
	// defaultDrain is the default drain timeout. Shutdown takes this long if clients have open
	// watches.
	defaultDrain = time.Second
	// watchBufferMin is enough for one response.
	watchBufferMin = 1 << 20
)

// NewConfig returns the default configuration.
func NewConfig() *Config {
	return &Config{
		ListenClientURLs:    config.NewURLs(config.Listen, defaultClientURL),
		AdvertiseClientURLs: config.NewURLs(config.Advertise, defaultClientURL),
		HTTP:                newHTTPConfig(),
		ElectionMs:          defaultElectionMs,
		RequestBytesMax:     defaultRequestBytes,
		WatchBufferBytes:    defaultWatchBuffer,
		PrefixDepth:         defaultPrefixDepth,
		WatchNotifyInterval: fanout.NotifyIntervalDefault,
		Metrics:             config.NewChoice("basic", "extensive"),
		ListenMetricsURLs:   config.NewURLs(config.Listen),
		LogLevel:            config.NewLogLevel(),
		endpoints:           config.NewURLs(config.Advertise),
	}
}

// DeclareClients declares the client-facing flags, which standalone also has.
func (c *Config) DeclareClients(set *config.Set) {
	set.Group("Clients", func(f *pflag.FlagSet) {
		f.Var(c.ListenClientURLs, "listen-client-urls", "URLs to listen on for client requests.")
		f.Uint32Var(&c.StreamsMax, "max-concurrent-streams", math.MaxUint32,
			"Maximum concurrent calls and streams per client connection. Limits the responses buffered for a slow client.")
		f.UintVar(&c.WatchBufferBytes, "watch-buffer-bytes", defaultWatchBuffer,
			"Maximum bytes of events queued per watch stream. Above it, a slow client's watches pause and catch up later.")
		f.DurationVar(&c.SlowRequest, "warning-unary-request-duration", slowRequestDefault,
			"Log unary requests that take longer than this, and keep their traces.")
		f.DurationVar(&c.WatchNotifyInterval, "watch-progress-notify-interval", fanout.NotifyIntervalDefault,
			"Interval between progress notifications for idle watches that request them.")
		f.Uint8Var(&c.PrefixDepth, "load-prefix-depth", defaultPrefixDepth,
			"Number of key segments by which holdfast top groups load; 2 gives /registry/pods/. 0 turns the load statistics off.")
		f.StringVar(&c.TrustedForwarders, "trusted-forwarders", "",
			"Comma-separated addresses or CIDR networks of load balancers. "+
				"Their X-Forwarded-For header gives the client address for the audit log, traces and holdfast top.")
		c.proxyProtocol.declare(f)
		c.traceKeys = config.NewChoice(string(stage.FullKeys), string(stage.KeyPrefixes), string(stage.NoKeys))
		f.Var(c.traceKeys, "trace-keys",
			"How much of a key traces show: up to 256 bytes, its first two segments, or nothing.")
		c.keepalive.declare(f)
	})
	c.HTTP.declare(set)
	c.console.declare(set)
}

// DeclareProcess declares the flags of a proxy that runs as a separate process.
func (c *Config) DeclareProcess(set *config.Set) {
	set.Group("Proxy", func(f *pflag.FlagSet) {
		f.StringVar(&c.Name, "name", "", "Name of this proxy. Defaults to the host name.")
		f.Var(c.AdvertiseClientURLs, "advertise-client-urls", "URLs at which clients reach this proxy, as reported when it is ready.")
		f.Var(c.endpoints, "consensus-endpoints", "Peer URLs of one or more consensus nodes, as http[s]://host:port,... The other nodes are discovered from them.")
		f.UintVar(&c.ElectionMs, "election-timeout", defaultElectionMs, "Least election timeout from which timeouts are derived, in milliseconds. The proxy uses that of the consensus nodes if it is longer.")
		f.UintVar(&c.RequestBytesMax, "max-request-bytes", defaultRequestBytes, "Maximum size of a client request, in bytes.")
		f.DurationVar(&c.DrainDelay, "drain-delay", 0,
			"Time to keep serving after SIGTERM while /health fails, so that load balancers stop sending new connections.")
		f.DurationVar(&c.DrainTimeout, "drain-timeout", defaultDrain,
			"Time that calls and streams get to finish after --drain-delay. Remaining streams are then closed, and clients resume them on another proxy.")
		f.BoolVar(&c.spreadStreams, "spread-streams", false,
			"End watch and keepalive streams that exceed this proxy's share, so that clients resume them on another. "+
				"Set it on all proxies behind one load balancer.")
		f.DurationVar(&c.ConnectionAgeMax, "max-connection-age", 0,
			"Age at which a client connection is asked to reconnect, which rebalances clients across proxies. 0 means never.")
		f.DurationVar(&c.ConnectionGrace, "max-connection-age-grace", 0,
			"Time that streams may stay on a connection after --max-connection-age. 0 means no limit.")
	})
	c.processFlags().Declare(set)
}

func (c *Config) processFlags() process.Flags {
	return process.Flags{
		Name: &c.Name, Zone: &c.Zone, MetricsURLs: c.ListenMetricsURLs, OTLPEndpoint: &c.OTLPEndpoint, Profiles: &c.Profiles, LogLevel: c.LogLevel,
		SampleRatio: &c.OTLPSampleRatio, Metrics: c.Metrics,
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
	if err := c.console.check(); err != nil {
		return err
	}
	if err := c.proxyProtocol.finish(); err != nil {
		return err
	}
	if c.forwarders, err = edge.ParseForwarders(c.TrustedForwarders); err != nil {
		return failure.Wrap(failure.Config, "--trusted-forwarders must list addresses or CIDR networks", err)
	}
	switch {
	case c.DrainDelay < 0 || c.DrainTimeout < 0 || c.ConnectionAgeMax < 0 || c.ConnectionGrace < 0:
		return failure.New(failure.Config, "--drain-delay, --drain-timeout, --max-connection-age and --max-connection-age-grace must not be negative")
	case len(c.ConsensusEndpoints) == 0:
		return failure.New(failure.Config, "--consensus-endpoints is missing: set it to the peer URL of at least one consensus node")
	case c.Own == "" && slices.ContainsFunc(c.ConsensusEndpoints, c.listensOn):
		return failure.New(failure.Config, "--consensus-endpoints has one of this proxy's own --listen-client-urls: set it to peer URLs of consensus nodes")
	case c.RequestBytesMax == 0:
		return failure.New(failure.Config, "--max-request-bytes must be at least 1")
	case c.RequestBytesMax > requestBytesMost:
		return failure.New(failure.Config, fmt.Sprintf(
			"--max-request-bytes=%d exceeds the message limit of consensus nodes: it must be at most %d", c.RequestBytesMax, requestBytesMost))
	case c.WatchBufferBytes < watchBufferMin:
		return failure.New(failure.Config, fmt.Sprintf("--watch-buffer-bytes must be at least %d", watchBufferMin))
	}
	// The proxy has no heartbeat interval, so check only the election timeout.
	return config.CheckElection(1, c.ElectionMs)
}

// listensOn reports whether endpoint is one of the proxy's client URLs.
func (c *Config) listensOn(endpoint string) bool {
	return c.ListenClientURLs != nil && slices.Contains(c.ListenClientURLs.DialAddresses(), config.DialAddress(endpoint))
}

func (c *Config) election() time.Duration { return time.Duration(c.ElectionMs) * time.Millisecond }

// shownKeys returns the value of --trace-keys.
func (c *Config) shownKeys() stage.Keys {
	if c.traceKeys == nil {
		return stage.FullKeys
	}
	return stage.Keys(c.traceKeys.String())
}
