package process

import (
	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/observe/audit"
)

// Flags points to the settings that all programs share. They stay in each program's own Config.
type Flags struct {
	// Name identifies the instance in traces and on the bus.
	Name *string
	// Zone is the value of --zone. If it is nil, there is no such flag.
	Zone *string
	// NATSURL and NATSFiles are nil for a program that does not connect to NATS.
	NATSURL   *string
	NATSFiles *NATSFiles
	// SampleRatio is nil for a program that starts no traces of its own.
	SampleRatio  *float64
	OTLPEndpoint *string
	Profiles     *bool
	MetricsURLs  *config.URLs
	LogLevel     *config.LogLevel
	// Metrics is nil for a program that serves no client requests.
	Metrics *config.Choice
}

// Declare adds the flags to set, except for --name, whose default differs between programs.
func (c Flags) Declare(set *config.Set) {
	if c.Zone != nil {
		set.Group("Placement", func(f *pflag.FlagSet) {
			f.Var((*zone)(c.Zone), "zone",
				"Zone in which this process runs. Proxies prefer their own zone for reads and watches.")
		})
	}
	if c.NATSURL != nil {
		set.Group("NATS", func(f *pflag.FlagSet) {
			f.StringVar(c.NATSURL, "nats-url", "",
				"NATS servers that carry the change feed, as nats://host:port,... or tls://host:port,... Without them, services stream changes from the nodes.")
			if c.NATSFiles != nil {
				c.NATSFiles.declare(f)
			}
		})
	}
	set.Group("Observability", func(f *pflag.FlagSet) {
		f.Var(c.MetricsURLs, "listen-metrics-urls", "URLs to serve /metrics and /health on.")
		f.StringVar(c.OTLPEndpoint, "otlp-endpoint", "", "host:port or URL of an OTLP/gRPC trace receiver. Defaults to OTEL_EXPORTER_OTLP_ENDPOINT.")
		f.BoolVar(c.Profiles, "enable-pprof", false, "Serve Go runtime profiles at /debug/pprof/ on the metrics and client URLs.")
		f.Var(c.LogLevel, "log-level", "Lowest level that is logged.")
		if c.SampleRatio != nil {
			f.Float64Var(c.SampleRatio, "otlp-sample-ratio", 1,
				"Fraction of new traces to record, from 0 to 1. A request that carries a trace context follows the client's decision.")
			f.Var(&sampleLimit{}, "otlp-sample-limit",
				"Most calls to sample each second; those of quiet clients come first. 0 means no limit, "+
					"and auto means 50 unless a sample ratio is given.")
		}
		if c.Metrics != nil {
			f.Var(c.Metrics, "metrics", "Level of detail of the metrics; extensive adds gRPC latency histograms.")
		}
	})
}

func declareAudit(set *config.Set, c *audit.Config) {
	set.Group("Audit log", func(f *pflag.FlagSet) {
		f.StringVar(&c.Path, "audit-log", "", "Write a JSON line for each change, administrative call and refusal to this `file`, or to stdout. Off if empty.")
		f.Uint32Var(&c.SizeMB, "audit-log-maxsize", 100, "Size in MB at which the audit log is rotated.")
		f.Uint32Var(&c.Backups, "audit-log-maxbackups", 10, "Number of rotated audit logs to keep. 0 keeps all.")
	})
}
