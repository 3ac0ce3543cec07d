package app

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir"
	"github.com/holdfastdb/holdfast/consensus-node/internal/edge"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/restore"
	"github.com/holdfastdb/holdfast/consensus-node/internal/store"
	"github.com/holdfastdb/holdfast/consensus-node/internal/transport"
	"github.com/holdfastdb/holdfast/consensus-node/internal/vfs"
	"github.com/holdfastdb/holdfast/consensus-node/internal/wal"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/services/failure"
	"github.com/holdfastdb/holdfast/services/process"
)

// Config is what a consensus node is told. Flags have etcd's names and defaults where the thing is etcd's.
type Config struct {
	Name                string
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
	// SnapshotBytesPerSecond bounds what this member sends of images of its database, to members that lag; 0 is no bound.
	SnapshotBytesPerSecond uint64
	TxnOpsMax              uint
	RequestBytesMax        uint
	StrictReconfig         bool
	ForceNewCluster        bool
	Space                  SpaceConfig
	// FeedBufferBytes bounds the newest changes kept in memory for watch-hubs that fill a gap.
	FeedBufferBytes uint
	// Consistency is when the members' key spaces are compared.
	Consistency Consistency
	// etcdDataDir is where etcd would keep its data if --data-dir is not set, and empty otherwise.
	etcdDataDir string
	// logSegmentBytes is the size of the log's segments; 0 is the log's default. Tests do without 64 MiB of zeros for each node.
	logSegmentBytes int64
	// onSnapshot is called at each step of installing a received snapshot. Tests end the node there.
	onSnapshot func(step raftnode.SnapshotStep) error
	// Tests put another file system under the log, and hold back the database's commits; nil: neither.
	logFS     vfs.FS
	tuneStore func(*store.Options)
	// healthInterval is etcd's 5 s; tests do not wait that long. requestTimeout is etcd's too, unless a test needs to see that a call ends sooner
	// also on a slow machine. catchUpTimeout is short unless a test needs to see that a member catches up.
	healthInterval, requestTimeout, catchUpTimeout time.Duration
	// joining is what a running cluster said that this member is to join; see Join.
	joining *joining
	// others are the peer URLs of the other members that this one's database knows; see recall.
	others []string
	// ownID is this member's id by its database, 0 if that was not found. flaggedPeerURLs are where the flag says it is reached, if its list says otherwise.
	ownID           uint64
	flaggedPeerURLs []string
	// diskFree tells the free bytes of the disk; nil: the file system is asked.
	diskFree func() (int64, error)

	// What follows is declared by DeclareProcess, for a node that is a process of its own.

	ListenAdminURLs   *config.URLs
	ListenMetricsURLs *config.URLs
	NATSURL           string
	Profiles          bool // serve profiles on the metrics URLs
	OTLPEndpoint      string
	LogLevel          *config.LogLevel
}

// Defaults that etcd has too.
const (
	defaultName       = "default"
	defaultPeerURL    = "http://localhost:2380"
	defaultClientURL  = "http://localhost:2379"
	defaultToken      = "etcd-cluster"
	defaultFeedBuffer = 32 << 20
	// defaultSnapshotRate is half of what a network of 1 Gbit/s carries, so that an image leaves as much to writes. The database of
	// etcd's default quota, 2 GiB, takes half a minute.
	defaultSnapshotRate = 64 << 20
	// snapshotRateLeast is the least rate: a slower image would look like one that stalls.
	snapshotRateLeast = 1 << 20

	healthIntervalDefault = 5 * time.Second
	catchUpTimeoutDefault = 100 * time.Millisecond
)

// NewConfig gives the defaults.
func NewConfig() *Config {
	return &Config{
		ListenPeerURLs:      config.NewURLs(config.Listen, defaultPeerURL),
		AdvertisePeerURLs:   config.NewURLs(config.Advertise, defaultPeerURL),
		AdvertiseClientURLs: config.NewURLs(config.Advertise, defaultClientURL),
		InitialState:        config.NewChoice("new", "existing"),
		Consistency:         newConsistency(),
		FeedBufferBytes:     defaultFeedBuffer,
		ListenAdminURLs:     config.NewURLs(config.Listen),
		ListenMetricsURLs:   config.NewURLs(config.Listen),
		Space:               newSpaceConfig(),
		LogLevel:            config.NewLogLevel(),
	}
}

// DeclareMember declares the flags of a member of the cluster, which standalone has too.
func (c *Config) DeclareMember(set *config.Set) {
	set.Group("Member", func(f *pflag.FlagSet) {
		f.StringVar(&c.Name, "name", defaultName, "human-readable name of this member")
		f.StringVar(&c.DataDir, "data-dir", "", "path to the data directory (default \"${name}.holdfast\")")
		f.Var(c.ListenPeerURLs, "listen-peer-urls", "URLs to listen on for the other members and services")
		f.UintVar(&c.HeartbeatMs, "heartbeat-interval", 100, "time in milliseconds between heartbeats of the leader")
		f.UintVar(&c.ElectionMs, "election-timeout", 1000, "time in milliseconds without a leader until an election")
		f.Uint64Var(&c.SnapshotCount, "snapshot-count", 10_000, "applied entries after which the log is cut at the latest")
		f.Uint64Var(&c.CatchUpEntries, "snapshot-catchup-entries", 5_000, "entries kept behind for members that lag; what all members have goes sooner")
		f.Uint64Var(&c.SnapshotBytesPerSecond, "snapshot-send-bytes-per-second", defaultSnapshotRate,
			"most that this member sends of its database to members that lag, at least 1 MiB (0: no bound)")
		f.UintVar(&c.TxnOpsMax, "max-txn-ops", 128, "most operations in a transaction")
		f.UintVar(&c.RequestBytesMax, "max-request-bytes", 1_572_864, "largest write request in bytes")
	})
	set.Group("Clustering", func(f *pflag.FlagSet) {
		f.Var(c.AdvertisePeerURLs, "initial-advertise-peer-urls", "this member's peer URLs as the others know them")
		f.StringVar(&c.InitialCluster, "initial-cluster", "", "first members, name=url,... (default \"${name}=${initial-advertise-peer-urls}\")")
		f.Var(c.InitialState, "initial-cluster-state", "\"new\" to begin a cluster, \"existing\" to join one")
		f.StringVar(&c.InitialToken, "initial-cluster-token", defaultToken, "name of the cluster, so that two never mix")
		f.BoolVar(&c.StrictReconfig, "strict-reconfig-check", true, "refuse changes of the member list that put the quorum at risk")
		f.BoolVar(&c.ForceNewCluster, "force-new-cluster", false, "begin a cluster of this member alone from its data; the others are removed for good")
		f.Var(c.AdvertiseClientURLs, "advertise-client-urls", "client URLs to tell to clients")
	})
	c.Space.declare(set)
	set.Group("Feed", func(f *pflag.FlagSet) {
		f.UintVar(&c.FeedBufferBytes, "feed-buffer-bytes", c.FeedBufferBytes, "newest changes kept in memory for watch-hubs")
	})
	c.Consistency.declare(set)
}

// DeclareProcess declares the flags of a node that is a process of its own.
func (c *Config) DeclareProcess(set *config.Set) {
	set.Group("Services", func(f *pflag.FlagSet) {
		f.Var(c.ListenAdminURLs, "listen-admin-urls", "URLs that serve etcd's KV, Cluster and Maintenance for this one member")
	})
	c.processFlags().Declare(set)
}

func (c *Config) processFlags() process.Flags {
	return process.Flags{
		Name: &c.Name, MetricsURLs: c.ListenMetricsURLs, OTLPEndpoint: &c.OTLPEndpoint, Profiles: &c.Profiles, LogLevel: c.LogLevel,
		NATSURL: &c.NATSURL,
	}
}

// Finish fills in what depends on other flags and checks everything that can be checked without touching the disk.
func (c *Config) Finish() error {
	if c.Name == "" {
		return failure.New(failure.Config, "--name is empty: give this member a name")
	}
	if c.DataDir == "" {
		c.DataDir, c.etcdDataDir = c.Name+".holdfast", c.Name+".etcd"
	}
	if c.InitialCluster == "" {
		c.InitialCluster = c.ownEntry()
	}
	if rate := c.SnapshotBytesPerSecond; rate > 0 && rate < snapshotRateLeast {
		return failure.New(failure.Config, fmt.Sprintf(
			"--snapshot-send-bytes-per-second=%d is too little: give at least %d, or 0 for no bound", rate, snapshotRateLeast))
	}
	if most := uint(PeerBytesMax - transport.ServerMessageBytes(0)); c.RequestBytesMax > most {
		return failure.New(failure.Config, fmt.Sprintf(
			"--max-request-bytes=%d is more than members can send each other: give at most %d", c.RequestBytesMax, most))
	}
	if err := config.CheckElection(c.HeartbeatMs, c.ElectionMs); err != nil {
		return err
	}
	if err := c.Consistency.check(); err != nil {
		return err
	}
	if err := c.Space.finish(); err != nil {
		return err
	}
	cluster, err := c.cluster()
	if err != nil || c.existing() || c.ranBefore() {
		return err
	}
	// The two flags may spell the same address differently. The member list will have this spelling.
	return c.AdvertisePeerURLs.Set(strings.Join(cluster.Strings(c.Name), ","))
}

func (c *Config) ownEntry() string {
	text := ""
	for _, url := range c.AdvertisePeerURLs.Strings() {
		if text != "" {
			text += ","
		}
		text += c.Name + "=" + url
	}
	return text
}

// cluster parses and checks the first members.
func (c *Config) cluster() (config.Cluster, error) {
	cluster, err := config.ParseCluster(c.InitialCluster)
	if err != nil || c.ranBefore() { // then it only says where others may be found
		return cluster, err
	}
	if c.InitialState.String() == "existing" {
		return cluster, cluster.CheckExisting(c.Name)
	}
	return cluster, cluster.CheckNew(c.Name, c.AdvertisePeerURLs)
}

// ranBefore tells whether the data directory has a member already.
func (c *Config) ranBefore() bool { return wal.Exists(c.logFiles(), c.logDir()) }

func (c *Config) limits() edge.Limits {
	// etcd's rules: a request may take 5 s and two elections; a lease lives for at least one and a half elections.
	election := time.Duration(c.ElectionMs) * time.Millisecond
	const requestBase = 5 * time.Second
	lease := election * 3 / 2
	return edge.Limits{
		TxnOpsMax: int(c.TxnOpsMax), RequestBytesMax: int(c.RequestBytesMax),
		LeaseTTLMinS:   int64((lease + time.Second - 1) / time.Second),
		RequestTimeout: cmp.Or(c.requestTimeout, requestBase+2*election),
		StrictReconfig: c.StrictReconfig, HealthInterval: cmp.Or(c.healthInterval, healthIntervalDefault),
		CatchUpTimeout: cmp.Or(c.catchUpTimeout, catchUpTimeoutDefault),
	}
}

// logFiles is the file system that the log is in.
func (c *Config) logFiles() vfs.FS {
	if c.logFS != nil {
		return c.logFS
	}
	return vfs.OS{}
}

func (c *Config) logDir() string       { return filepath.Join(c.DataDir, "member", "log") }
func (c *Config) snapDir() string      { return filepath.Join(c.DataDir, "member", "snap") }
func (c *Config) databasePath() string { return filepath.Join(c.snapDir(), "db") }

// checkDataDir refuses a directory that cannot be used, before anything is written.
func (c *Config) checkDataDir() error {
	info, err := os.Stat(c.DataDir)
	switch {
	case os.IsNotExist(err):
		return datadir.CheckUnused(c.DataDir, c.Name, c.etcdDataDir)
	case err != nil:
		return failure.Wrap(failure.Config, fmt.Sprintf("data directory %s cannot be read: mend its permissions or choose another --data-dir", c.DataDir), err)
	case !info.IsDir():
		return failure.New(failure.Config, fmt.Sprintf("data directory %s is a file: choose another --data-dir", c.DataDir))
	}
	if _, err := os.ReadDir(c.DataDir); err != nil {
		return failure.Wrap(failure.Config, fmt.Sprintf("data directory %s cannot be read: mend its permissions or choose another --data-dir", c.DataDir), err)
	}
	if _, err := c.logFiles().List(c.logDir()); err != nil && !errors.Is(err, fs.ErrNotExist) { // else it would be taken for no log
		return failure.Wrap(failure.Config, fmt.Sprintf("the raft log in %s cannot be read: mend its permissions or choose another --data-dir", c.DataDir), err)
	}
	if err := restore.CheckNotInterrupted(c.DataDir); err != nil || c.ranBefore() {
		return err
	}
	return datadir.CheckUnused(c.DataDir, c.Name, c.etcdDataDir)
}

// PeerURLs are this node's own peer URLs, and behind them those of the other members as far as they are known: where a proxy beside this
// node finds the cluster. One that is forced anew has no others: what is left of them may speak of a later term, which has no leader here.
func (c *Config) PeerURLs() ([]string, error) {
	if c.ForceNewCluster {
		return c.AdvertisePeerURLs.Strings(), nil
	}
	cluster, err := c.cluster()
	if err != nil {
		return nil, err
	}
	others := append(cluster.PeerURLs(c.Name), c.others...)
	slices.Sort(others)
	return append(c.AdvertisePeerURLs.Strings(), slices.Compact(others)...), nil
}
