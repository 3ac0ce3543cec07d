package app

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/pflag"
	"go.etcd.io/etcd/pkg/v3/netutil"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir"
	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir/restore"
	"github.com/holdfastdb/holdfast/consensus-node/internal/peers/bootstrap"
	"github.com/holdfastdb/holdfast/consensus-node/internal/peers/initialcluster"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/base/timing"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/process"
)

// Config configures a consensus node. Flags that etcd also has use etcd's names and defaults.
type Config struct {
	Name                string
	Zone                string // the value of --zone
	DataDir             string
	ListenPeerURLs      *config.URLs
	AdvertisePeerURLs   *config.URLs
	AdvertiseClientURLs *config.URLs
	InitialCluster      string
	InitialState        *config.Choice
	InitialToken        string
	HeartbeatMs         uint
	ElectionMs          uint
	SnapshotCount       uint64
	CatchUpEntries      uint64
	// SnapshotBytesPerSecond limits the rate at which snapshots are sent; 0 means no limit. While it has the
	// flag's default, the rate follows the latency of writes.
	SnapshotBytesPerSecond uint64
	TxnOpsMax              uint
	RequestBytesMax        uint
	StrictReconfig         bool
	ForceNewCluster        bool
	Space                  SpaceConfig
	Auth                   AuthConfig
	// SlowApply is the duration above which applying a write or serving a read is logged. 0 selects the default.
	SlowApply time.Duration
	// FeedBufferBytes limits the recent changes kept in memory for watch-hubs that fill a gap.
	FeedBufferBytes uint
	// Consistency schedules the comparison of the members' key spaces.
	Consistency Consistency
	storage     storageConfig
	autoDefrag  autoDefragConfig
	auto        bootstrap.Auto
	learnersMax uint32
	discovery   initialcluster.Config
	// listedCluster is InitialCluster as the operator gave it, before a default or discovery filled it in.
	listedCluster string
	finished      bool
	// routed is as in datadir.Member.
	routed bool
	// etcdDataDir is where etcd would keep its data if --data-dir is not set, and empty otherwise.
	etcdDataDir string
	// avoidDegraded enables the detection of members that are much slower than the others.
	avoidDegraded bool
	// bumpRevision is what ForceNewCluster adds to the revision if it may lose writes.
	bumpRevision int64
	// bumpFlag reports whether the operator has set bumpRevision. It is nil if the flags were not declared.
	bumpFlag *pflag.Flag
	// listenFirst is --listen-before-bootstrap.
	listenFirst bool
	// earlyCommit lets the followers of this member apply a write as soon as they and the leader have synced it.
	earlyCommit    bool
	leaderPriority leaderPriority
	// logSegmentBytes is the size of the log's segments; 0 means the default. Tests use small ones.
	logSegmentBytes int64
	// onSnapshot is called at each step of installing a received snapshot. Tests crash the node there.
	onSnapshot func(step raftnode.SnapshotStep) error
	// logFS and tuneStore let tests replace the log's file system and delay database commits.
	logFS     vfs.FS
	tuneStore func(*store.Options)
	// These durations let tests override the defaults in limits; 0 means the default.
	healthInterval, requestTimeout time.Duration
	// discovered is what Join learned about this member and its cluster.
	discovered bootstrap.Result
	// diskFree lets tests replace the file system's count of free bytes.
	diskFree func() (int64, error)

	// The remaining fields are only for a node that runs as its own process. DeclareProcess declares their
	// flags.

	ListenAdminURLs   *config.URLs
	ListenMetricsURLs *config.URLs
	NATSURL           string
	NATSFiles         process.NATSFiles
	Profiles          bool // serve profiles on the metrics URLs
	OTLPEndpoint      string
	LogLevel          *config.LogLevel
}

// Defaults.
const (
	defaultClientURL  = "http://localhost:2379"
	defaultFeedBuffer = 4 << 20
	// slowLinkRate is half of a 1 Gbit/s link. A lower snapshot rate reflects the network's capacity, so it also
	// applies to urgent snapshots.
	slowLinkRate = 64 << 20
	// snapshotRateLeast is the minimum rate. A slower transfer would look stalled.
	snapshotRateLeast = 1 << 20
	// requestBytesMost is the largest --max-request-bytes, and etcd's limit on a message between members. Every
	// member accepts entries of this size whatever its own flag, so that it can follow any leader.
	requestBytesMost = 512 << 20

	slowApplyDefault      = 100 * time.Millisecond
	healthIntervalDefault = 5 * time.Second
	catchUpTimeout        = timing.T / 10
)

// NewConfig returns a Config with defaults. DeclareMember sets the defaults of the remaining flags.
func NewConfig() *Config {
	return &Config{
		ListenPeerURLs:      config.NewURLs(config.Listen, bootstrap.DefaultPeerURL),
		AdvertisePeerURLs:   config.NewURLs(config.Advertise, bootstrap.DefaultPeerURL),
		AdvertiseClientURLs: config.NewURLs(config.Advertise, defaultClientURL),
		InitialState:        config.NewChoice("new", "existing"),
		Consistency:         Consistency{Gates: config.NewFeatureGates(gateInitialCheck, gateCompactHash)},
		Auth:                AuthConfig{Token: "simple", TokenTTLS: tokenTTLDefaultS, BcryptCost: 10},
		FeedBufferBytes:     defaultFeedBuffer,
		ListenAdminURLs:     config.NewURLs(config.Listen),
		ListenMetricsURLs:   config.NewURLs(config.Listen),
		Space:               newSpaceConfig(),
		LogLevel:            config.NewLogLevel(),
	}
}

// DeclareMember declares the flags of a cluster member, which the standalone server has too.
func (c *Config) DeclareMember(set *config.Set) {
	set.Group("Member", func(f *pflag.FlagSet) {
		f.StringVar(&c.Name, "name", bootstrap.DefaultName, "Human-readable name of this member.")
		f.StringVar(&c.DataDir, "data-dir", "",
			"Path to the data directory (default \"${name}.holdfast\"; \"${name}.etcd\" if holdfast runs as etcd).")
		f.Var(c.ListenPeerURLs, "listen-peer-urls", "URLs to listen on for the other members and services.")
		f.UintVar(&c.HeartbeatMs, "heartbeat-interval", 100, "Interval in milliseconds between the leader's heartbeats.")
		f.UintVar(&c.ElectionMs, "election-timeout", 1000, "Time in milliseconds without a heartbeat before an election starts.")
		f.BoolVar(&c.avoidDegraded, "avoid-degraded-members", true,
			"Move leadership, reads, watches and leases off a member whose disk, CPU or network is much slower than the others'.")
		f.BoolVar(&c.earlyCommit, "early-commit", true,
			"With up to three voters, let a far follower apply and answer a write as soon as it and the leader "+
				"have synced it. The leader's setting decides.")
		f.Var(&c.leaderPriority, "leader-priority",
			"Leadership moves to the healthy voter with the highest priority. A number, or KEY=NUMBER,... in which the member looks up its name, then its zone.")
		f.Uint64Var(&c.SnapshotCount, "snapshot-count", 10_000, "Maximum number of applied entries between truncations of the Raft log.")
		f.Uint64Var(&c.CatchUpEntries, "snapshot-catchup-entries", 5_000, "Entries kept for lagging members; entries that all members have are dropped sooner.")
		c.SnapshotBytesPerSecond = autoRate
		f.Var((*snapshotRate)(&c.SnapshotBytesPerSecond), "snapshot-send-bytes-per-second",
			"Rate limit for database snapshots to lagging members, before compression, at least 1 MiB (0: no limit; auto: what the latency of writes allows).")
		f.DurationVar(&c.SlowApply, "warning-apply-duration", slowApplyDefault, "Log writes that take longer than this to apply, and reads to serve.")
		f.UintVar(&c.TxnOpsMax, "max-txn-ops", 128, "Maximum number of operations in a transaction.")
		f.UintVar(&c.RequestBytesMax, "max-request-bytes", 1_572_864, "Maximum size of a write request in bytes.")
	})
	set.Group("Clustering", func(f *pflag.FlagSet) {
		f.Var(c.AdvertisePeerURLs, "initial-advertise-peer-urls", "Peer URLs to advertise to the other members.")
		f.StringVar(&c.InitialCluster, "initial-cluster", "", "Initial members, name=url,... (default \"${name}=${initial-advertise-peer-urls}\").")
		f.Var(c.InitialState, "initial-cluster-state", "\"new\" to start a cluster, \"existing\" to join one.")
		f.StringVar(&c.InitialToken, "initial-cluster-token", bootstrap.DefaultToken, "Token that keeps the members of different clusters apart.")
		f.BoolVar(&c.auto.Enabled, "auto-membership", false,
			"Bootstrap, join, or replace this member after its data is lost or damaged, without member commands. Set it on every member.")
		f.BoolVar(&c.auto.Replica, "replica", false, "Join as a read replica: a learner that serves reads and is never promoted automatically.")
		f.Uint32Var(&c.learnersMax, "max-learners", 1, "Maximum number of learners. The leader's value applies when a learner is added.")
		f.BoolVar(&c.StrictReconfig, "strict-reconfig-check", true, "Reject membership changes that would risk the quorum.")
		f.BoolVar(&c.ForceNewCluster, "force-new-cluster", false, "Start a one-member cluster from this member's data, permanently removing all other members.")
		f.Int64Var(&c.bumpRevision, "bump-revision", restore.DefaultBump,
			"Amount that --force-new-cluster adds to the revision if it may lose writes, or if this flag is given. "+
				"The result is compacted, so that watchers list their keys again (0: keep the history).")
		c.bumpFlag = f.Lookup("bump-revision")
		f.BoolVar(&c.listenFirst, "listen-before-bootstrap", true,
			"Before starting a new cluster at an explicit peer URL, listen for 1.5 election timeouts, at least 1.5 s, "+
				"for a cluster that already has a member there. Turn it off only for throwaway clusters.")
		f.Var(c.AdvertiseClientURLs, "advertise-client-urls", "Client URLs to advertise to clients.")
	})
	set.Group("Discovery", c.discovery.Declare)
	c.storage.declare(set)
	c.Space.declare(set)
	c.autoDefrag.declare(set)
	c.Auth.declare(set)
	set.Group("Feed", func(f *pflag.FlagSet) {
		f.UintVar(&c.FeedBufferBytes, "feed-buffer-bytes", c.FeedBufferBytes, "Bytes of recent changes kept in memory for watch-hubs.")
	})
	c.Consistency.declare(set)
}

// DeclareProcess declares the flags of a node that runs as its own process.
func (c *Config) DeclareProcess(set *config.Set) {
	set.Group("Services", func(f *pflag.FlagSet) {
		f.Var(c.ListenAdminURLs, "listen-admin-urls", "URLs at which operators address this member directly, without a proxy. They serve etcd's KV, Cluster, Maintenance and Auth services.")
	})
	c.processFlags().Declare(set)
}

func (c *Config) processFlags() process.Flags {
	return process.Flags{
		Name: &c.Name, Zone: &c.Zone, MetricsURLs: c.ListenMetricsURLs, OTLPEndpoint: &c.OTLPEndpoint, Profiles: &c.Profiles, LogLevel: c.LogLevel,
		NATSURL: &c.NATSURL, NATSFiles: &c.NATSFiles,
	}
}

// Finish fills in the defaults that depend on other flags and validates the settings. It writes
// nothing, but may resolve host names. Call it before Join and Open.
func (c *Config) Finish() error { return c.finish(context.Background()) }

func (c *Config) finish(ctx context.Context) error {
	if !c.finished {
		// As in etcd, the flag's default may be spelled out, and follows --name. A replica lists only the others.
		if c.InitialCluster == bootstrap.DefaultCluster && c.Name != bootstrap.DefaultName && !c.auto.Replica {
			c.InitialCluster = ""
		}
		c.listedCluster, c.finished = c.InitialCluster, true
	}
	flags := c.flags()
	flags.RoutedURL = config.RoutedURL(c.ListenPeerURLs, netutil.GetDefaultHost)
	if flags.RoutedURL != "" && !flags.Listed && c.AdvertisePeerURLs.String() == bootstrap.DefaultPeerURL {
		c.routed = true
	}
	err := flags.Finish(ctx)
	c.DataDir, c.etcdDataDir, c.InitialCluster = flags.Dir.Path, flags.Dir.EtcdDefault, flags.Cluster
	return config.Join(c.checkRate(), c.checkRequestSize(), config.CheckElection(c.HeartbeatMs, c.ElectionMs), c.Consistency.check(),
		c.Space.finish(), c.autoDefrag.check(), c.checkBump(), err)
}

func (c *Config) checkBump() error {
	const most = 1 << 60 // leaves headroom for future revisions
	if c.bumpRevision < 0 || c.bumpRevision > most {
		return failure.New(failure.Config, fmt.Sprintf(
			"--bump-revision=%d is out of range: give 0 to %d", c.bumpRevision, int64(most)))
	}
	return nil
}

func (c *Config) checkRate() error {
	if rate := c.SnapshotBytesPerSecond; rate > 0 && rate < snapshotRateLeast {
		return failure.New(failure.Config, fmt.Sprintf(
			"--snapshot-send-bytes-per-second=%d is too little: use at least %d, or 0 for no limit", rate, snapshotRateLeast))
	}
	return nil
}

func (c *Config) checkRequestSize() error {
	if c.RequestBytesMax > requestBytesMost {
		return failure.New(failure.Config, fmt.Sprintf(
			"--max-request-bytes=%d is more than members can send each other: give at most %d", c.RequestBytesMax, requestBytesMost))
	}
	return nil
}

func (c *Config) flags() *bootstrap.Flags {
	return &bootstrap.Flags{
		Name: c.Name, Dir: c.dir(), PeerURLs: c.AdvertisePeerURLs, Cluster: c.InitialCluster, Token: c.InitialToken,
		Existing: c.InitialState.String() == "existing" || c.auto.Replica,
		Force:    c.ForceNewCluster, Listed: c.listedCluster != "", Election: c.election(), Discovery: c.discovery, Auto: c.auto,
		Listen: c.listenFirst && !c.routed,
	}
}

func (c *Config) dir() datadir.Dir {
	dir := datadir.Dir{Path: c.DataDir, WALDir: c.storage.walDir, EtcdDefault: c.etcdDataDir, LogFS: c.logFS, SegmentBytes: c.logSegmentBytes}
	if c.storage.noSync {
		// A start reads the whole last segment. Small ones cost little without syncs, and a throwaway
		// cluster then starts sooner and takes less space.
		const unsyncedSegmentBytes = 8 << 20
		dir.LogFS, dir.SegmentBytes = vfs.NoSync{}, cmp.Or(c.logSegmentBytes, unsyncedSegmentBytes)
	}
	return dir
}

func (c *Config) slowApply() time.Duration { return cmp.Or(c.SlowApply, slowApplyDefault) }

func (c *Config) election() time.Duration { return time.Duration(c.ElectionMs) * time.Millisecond }

func (c *Config) timing() timing.Model { return timing.OfMilliseconds(c.HeartbeatMs, c.ElectionMs) }

func (c *Config) limits() backend.Limits {
	model := c.timing()
	lease := model.Elections(3) / 2 // as in etcd
	return backend.Limits{
		Timing:    model,
		TxnOpsMax: int(c.TxnOpsMax), RequestBytesMax: int(c.RequestBytesMax),
		LeaseTTLMinS:   int64((lease + time.Second - 1) / time.Second),
		RequestTimeout: cmp.Or(c.requestTimeout, model.Request()),
		StrictReconfig: c.StrictReconfig, HealthInterval: cmp.Or(c.healthInterval, healthIntervalDefault),
		CatchUpTimeout: model.Of(catchUpTimeout), LearnersMax: c.learnersMax,
	}
}

// PeerURLs returns this node's peer URLs followed by those of the other known members. A proxy in the
// same process finds the cluster there. With --force-new-cluster the others are omitted, because they
// may report a later term that has no leader in the new cluster.
func (c *Config) PeerURLs() ([]string, error) {
	if c.ForceNewCluster {
		return c.AdvertisePeerURLs.Strings(), nil
	}
	if _, err := config.ParseCluster(c.InitialCluster); err != nil {
		return nil, err
	}
	return append(c.AdvertisePeerURLs.Strings(), c.initialPeerURLs()...), nil
}
