package app

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"go.opentelemetry.io/otel/trace/noop"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/authorize"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/describe"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/discovery"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/request"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/writeguard"
	"github.com/holdfastdb/holdfast/consensus-node/internal/background"
	"github.com/holdfastdb/holdfast/consensus-node/internal/background/autodefrag"
	"github.com/holdfastdb/holdfast/consensus-node/internal/background/consistency"
	"github.com/holdfastdb/holdfast/consensus-node/internal/background/spacealarm"
	"github.com/holdfastdb/holdfast/consensus-node/internal/datadir"
	"github.com/holdfastdb/holdfast/consensus-node/internal/metrics"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node/load"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node/outbox"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node/propose"
	"github.com/holdfastdb/holdfast/consensus-node/internal/peers"
	"github.com/holdfastdb/holdfast/consensus-node/internal/peers/bootstrap"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/transport"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/wal"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/apply"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/quota"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/space"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/store"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/vfs"
	consensusv1 "github.com/holdfastdb/holdfast/proto/holdfast/consensus/v1"
	journalv1 "github.com/holdfastdb/holdfast/proto/holdfast/journal/v1"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/base/host"
	"github.com/holdfastdb/holdfast/services/observe/logging"
	"github.com/holdfastdb/holdfast/services/observe/stage"
)

// Open locks the data directory and builds the node. It does not listen. The caller runs the node's
// Parts and then calls Close.
func Open(cfg *Config, deps Dependencies) (*Node, error) {
	if deps.Tracers == nil {
		deps.Tracers = noop.NewTracerProvider()
	}
	n := &Node{
		cfg: cfg, deps: deps, failed: make(chan error, 1), durable: make(chan struct{}, 1), damaged: make(chan struct{}, 1),
		registry: discovery.NewRegistry(), metrics: metrics.New(cfg.slowApply()), events: peers.NewEvents(), views: &node.Views{}, interest: outbox.NewInterest(),
	}
	n.dir = cfg.dir()
	n.dir.Pins = &vfs.Pins{}
	n.standing = &bootstrap.Standing{
		Auto: cfg.auto.Enabled, Forced: cfg.ForceNewCluster, InitialPeerURLs: cfg.initialPeerURLs(),
		Dir: n.dir, Views: n.views,
	}
	var err error
	if n.tokens, err = cfg.Auth.load(deps.Logger); err != nil {
		return nil, err
	}
	if err := n.openDisk(); err != nil {
		return nil, n.standing.MarkUnusable(err)
	}
	autodefrag.AtStart(n.disk.Store, n.volume, cfg.storage.defragMegabytes, n.log)
	if err := n.build(); err != nil {
		return nil, errors.Join(n.standing.MarkUnusable(err), n.Close())
	}
	n.dir.RecordToken(cfg.InitialToken)
	n.reportAuth()
	n.storage.Check() // before Raft writes anything
	n.disk.State.Entries = nil
	return n, nil
}

// build constructs the parts, each from those before it. Raft also needs the transport and the state
// machine, and gets them in runRaft.
func (n *Node) build() error {
	machine, err := n.disk.Restore()
	if err != nil {
		return err
	}
	if err := n.buildRaft(machine.View()); err != nil {
		return err
	}
	n.buildComparisons()
	n.buildTransport(machine.View())
	if err := n.buildWritePath(machine); err != nil {
		return err
	}
	n.buildAPI()
	n.trackMemory()
	n.buildLoops()
	n.buildAutoDefrag()
	n.alarms = &spacealarm.Clearer{Member: n.spaceAlarm(), Log: n.log}
	n.buildAutoMembership()
	n.hashChecker.Node, n.prober.Reconciler = n.machine, n.reconciler
	n.absence.Node = n.machine
	n.absence.Tracker = n.tracker
	if err := n.tracker.Sync(); err != nil {
		return err
	}
	if reads := n.server.LongReads; n.deps.Metrics != nil {
		if err := errors.Join(n.deps.Metrics.Register(reads.Memory), n.deps.Metrics.Register(reads.CPU)); err != nil {
			return err
		}
	}
	gates := n.cfg.Consistency.Gates
	return n.metrics.Register(n.deps.Metrics, &metrics.Sources{
		MemberID: n.memberID, QuotaBytes: n.space.QuotaBytes, Raft: n.raft, Packer: n.packer, Views: n.views, Levels: n.levels,
		Store: n.disk.Store, Disk: n.volume, Defrag: n.defrag, Alarms: n.alarms, HashChecker: n.hashChecker, Prober: n.prober,
		Gates: map[string]bool{gateCompactHash: gates.Enabled(gateCompactHash), gateInitialCheck: n.cfg.Consistency.checksAtStart()},
	})
}

func (n *Node) openDisk() error {
	member, err := n.cfg.flags().Member()
	if err != nil {
		return err
	}
	member.Joined, member.Routed = n.cfg.discovered.Joined, n.cfg.routed
	member.Existing = member.Existing || n.cfg.discovered.JoinState.Used // its list may not have it yet
	storage := n.cfg.storage
	options := datadir.Options{
		URLs:   append(n.cfg.AdvertisePeerURLs.Strings(), n.cfg.AdvertiseClientURLs.Strings()...),
		Member: member, Force: n.cfg.ForceNewCluster, BumpRevision: n.cfg.bumpRevision,
		BumpGiven: n.cfg.bumpFlag != nil && n.cfg.bumpFlag.Changed,
		Log: wal.Options{
			ObserveSync: n.logSynced, ObserveWrite: n.metrics.LogWritten, Confidential: n.views.Confidential,
		},
		Store: store.Options{
			Logger: n.deps.Logger, MapBytes: n.cfg.Space.mapBytes(), CheckRows: node.CheckRows,
			NoSync: storage.noSync, Mlock: storage.mlock, CommitInterval: storage.commitInterval, CommitOps: storage.commitOps,
			CommitBytes: n.deps.Memory.Scale(store.DefaultCommitBytes), MaxPendingBytes: n.deps.Memory.Scale(store.DefaultMaxPendingBytes),
			QuietOps: int(min(n.cfg.SnapshotCount, store.DefaultQuietOps)), // the log is truncated only up to a commit
			Compress: storage.compress, ExpandedBytesMax: quota.Bytes(n.cfg.Space.QuotaBytes),
			CheckCopy:     func(size, more int64) error { return n.volume.CheckCopy(size, more) },
			ObserveCommit: n.metrics.Committed, ObserveDefragment: n.defragmented, ObserveSnapshot: n.metrics.SnapshotClosed,
			OnDamage:  func() { offer(n.damaged, struct{}{}) },
			OnDurable: func(uint64) { offer(n.durable, struct{}{}) },
			OnFailure: func(err error) {
				offer[error](n.failed, failure.Wrap(failure.Storage, "the database could not be written", err))
			},
		},
	}
	if n.cfg.tuneStore != nil {
		n.cfg.tuneStore(&options.Store)
	}
	if n.disk, err = datadir.Open(n.dir, options); err != nil {
		return err
	}
	n.memberID, n.clusterID = n.disk.MemberID, n.disk.ClusterID
	n.standing.MemberID = n.memberID
	n.log = n.deps.Logger.With("member_id", fmt.Sprintf("%x", n.memberID), "cluster_id", fmt.Sprintf("%x", n.clusterID))
	// Alerts match this message, which is etcd's.
	n.slow = logging.NewSlowLog(n.log, "apply request took too long", n.cfg.slowApply())
	volumes := space.Config{Volume: n.cfg.volume, Database: n.disk.Store, LogPreallocated: n.disk.Log.Preallocated}
	if storage.walDir != "" {
		volumes.LogVolume = n.cfg.logVolume
	}
	n.volume = space.NewMonitor(volumes)
	if n.cfg.ForceNewCluster {
		n.log.Warn("--force-new-cluster has removed all other members: drop the flag before the next start",
			"compact_revision", max(0, n.disk.Meta.CompactRevision()))
	}
	if storage.noSync {
		n.log.Warn("--unsafe-no-fsync is set: a power failure or kernel crash loses acknowledged writes and can corrupt this member")
	}
	return nil
}

// offer sends v unless c is full.
func offer[T any](c chan<- T, v T) {
	select {
	case c <- v:
	default:
	}
}

func (n *Node) buildRaft(applied *apply.View) (err error) {
	state := n.disk.State
	n.raft, err = raftnode.New(raftnode.Config{
		ID: n.memberID, Tick: n.cfg.timing().Heartbeat,
		ElectionTicks: int(n.cfg.ElectionMs / n.cfg.HeartbeatMs),
		SnapshotCount: n.cfg.SnapshotCount, CatchUpEntries: n.cfg.CatchUpEntries,
		UncommittedBytesMax: 8*propose.InFlightBytesMax + uint64(n.cfg.RequestBytesMax), // package propose explains the factor
		CommitDelay:         commitDelay, Expects: func() bool { return n.packer.Expects() }, Eager: n.eager(),
		LogBytesKept: logBytesKept(n.deps.Memory), LogBytesMax: logBytesMax(n.deps.Memory), LogDiskBytes: n.cfg.logDiskBytes(),
		Snapshot: state.Snapshot, Entries: state.Entries, HardState: state.HardState,
		Applied: applied.Index, AppliedTerm: applied.Term, ConfState: n.disk.Meta.ConfState, Bootstrap: n.disk.Bootstrap,
		Log: background.MeteredLog{Log: n.disk.Log, Disk: n.volume}, Logger: n.log,
		AvoidDegraded: n.cfg.avoidDegraded, CPU: host.Current().CPUTime, HealthChanged: n.registry.Changed,
		Priority:       n.cfg.leaderPriority.of(n.cfg.Name, n.cfg.Zone),
		OnSnapshotStep: n.cfg.onSnapshot, OffersSaveTime: n.offersSaveTime,
	})
	if _, ok := errors.AsType[*raftnode.StartError](err); ok {
		return failure.Wrap(failure.Storage, "the data directory "+n.cfg.DataDir+" cannot be used", err)
	}
	return err
}

// commitDelay is how long a commit notification to followers may be delayed: about the time between
// two writes of a single client.
const commitDelay = 5 * time.Millisecond

// farRoundTrip is the round trip between members from which saving one is worth an offer and a write ID.
const farRoundTrip = time.Millisecond

// offersSaveTime reports whether this leader should let its followers commit early. A near follower commits each
// entry almost as soon as an offer would. On saturated CPUs, the extra work would delay writes instead.
func (n *Node) offersSaveTime(followers []uint64) bool {
	if !n.cfg.earlyCommit {
		return false
	}
	far := false
	for _, id := range followers {
		switch trip := n.transport.RoundTrip(id); {
		case trip >= farRoundTrip:
			far = true
		case trip > 0: // 0 means that it is not connected
			return false
		}
	}
	return far && !n.processors.Saturated()
}

// eager returns a function that reports whether this member needs the leader's commit notifications without
// delay, because a watch-hub in its process has watchers. It returns nil if only the leader publishes
// changes.
func (n *Node) eager() func() bool {
	if !n.deps.SpeakAlways {
		return nil
	}
	return n.interest.Watched
}

func (n *Node) buildTransport(applied *apply.View) {
	n.self = &peers.Self{
		ClusterID: n.clusterID, MemberID: n.memberID, Views: n.views, Predecessor: n.disk.Predecessor,
		URLs: n.cfg.AdvertisePeerURLs.Strings(), FlagURLs: n.cfg.discovered.FlagURLs, Moved: n.cfg.discovered.Moved,
	}
	n.addresses = &peers.Addresses{Changed: func() { n.events.Changed(); n.registry.Changed() }}
	n.addresses.Announce(n.memberID, n.self.AnnouncedURLs(applied.Members))
	if n.tokens.Simple != nil {
		n.tokens.Simple.Start(applied.Auth, func() bool { return n.raft.Status().Leader != 0 })
	}
	cfg := transport.Config{
		ID: n.memberID, ClusterID: n.clusterID, Name: n.cfg.Name, Dir: n.cfg.dir().SnapDir(), Logger: n.log, Metrics: n.metrics.Transport,
		Timing:  n.cfg.timing(),
		Network: n.deps.Network, Reporter: n.raft, PeerURLs: n.self.AnnouncedURLs(applied.Members), Hints: n.hints,
		OnHints: n.takeHints,
		Removed: func(id uint64) bool { return n.views.Members().IsRemoved(id) }, OnRemoved: n.events.Removed, OnHello: n.addresses.Announce,
		Generation: n.self.Generation, StartedEmpty: n.startedEmpty, Witness: n.hashChecker, Tokens: n.exchangeTokens(),
		OnOtherGeneration: n.prober.Called, Replica: n.cfg.auto.Replica,
		SnapshotBytesPerSecond: transportRate(n.cfg.SnapshotBytesPerSecond), ClaimCopy: n.claimSnapshot, Unverified: n.verifier.Err,
		Compress: n.cfg.storage.compress, Confidential: n.views.Confidential, Admit: n.admit,
		KeepRate: n.cfg.SnapshotBytesPerSecond > 0 && n.cfg.SnapshotBytesPerSecond < slowLinkRate,
	}
	n.transport, n.peerServer = transport.New(cfg), transport.NewServer(cfg, peers.Receiver{Node: n.raft})
	n.levels = peers.Levels{Views: n.views, Transport: n.transport}
	n.client = peers.Client{
		Network: n.deps.Network, Timing: cfg.Timing, RoundTrip: func() time.Duration { return n.transport.RoundTrip(n.raft.Status().Leader) },
		Hello:     &consensusv1.Hello{Version: api.ProtocolVersion, Name: n.cfg.Name, ClusterId: n.clusterID},
		Connected: n.transport.ConnectedURL,
	}
}

func (n *Node) defragmented(took time.Duration) {
	n.metrics.Defragmented(took)
	n.eventLog.Defragmented(n.cfg.Name, took)
}

func (n *Node) logSynced(took time.Duration) {
	n.metrics.LogSynced(took)
	n.syncs.Add(took)
}

// claimSnapshot runs before a received snapshot is written to the data directory.
func (n *Node) claimSnapshot(bytes int64) (release func(), _ error) {
	if err := n.dir.CheckPins(); err != nil {
		return nil, err
	}
	return n.volume.ClaimSnapshot(bytes)
}

// busyPressure is the fill level of the store's queue, from 0 to 1, at which compaction steps yield to
// writes.
const busyPressure = 0.5

// buildWritePath builds the packer that proposes writes, the node that applies them and their feed.
func (n *Node) buildWritePath(machine *apply.Machine) (err error) {
	const memberShift = 48
	database, began := n.disk.Store, time.Now()
	run := uint64(host.Now().UnixNano())
	n.processors = load.NewMeter(load.OfAllowed)
	n.packer = propose.New(propose.Config{
		Raft: n.raft, FirstID: n.memberID<<memberShift ^ run, Timeout: n.cfg.limits().RequestTimeout,
		Now:         func() time.Duration { return time.Since(began) },
		Follows:     func() bool { return !n.leads() },
		Full:        func() bool { return database.Pressure() >= 1 },
		QueueBytes:  n.deps.Memory.Scale(propose.QueueBytesMax),
		Saturated:   n.processors.Saturated,
		UsableLevel: n.levels.Usable,
		RoundTrip:   n.transport.LatestRoundTrip,
		Stamp:       func(entry *journalv1.Entry) { n.machine.Times.Stamp(entry, n.leads()) },
	})
	n.ring = outbox.NewRing(node.RingState(machine.View()), n.feedBufferBytes())
	if _, off := n.deps.Tracers.(noop.TracerProvider); !off {
		n.ring.Applied = &stage.Timeline{}
	}
	n.origin = outbox.Origin{ClusterID: n.clusterID, MemberID: n.memberID, Run: run, Leadership: n.raft.Leadership}
	n.machine, err = node.New(node.Config{
		Machine: machine, Store: node.Database(database), Raft: n.raft, Ring: n.ring, Waiting: n.packer, Views: n.views, Observer: n.metrics,
		Slow: n.slow, Name: n.cfg.Name, TraceOf: request.TraceOf(n.packer), Log: n.log,
		Changed:      func() { n.registry.Changed(); n.events.Changed(); n.reportAuth() },
		CompactBatch: int(n.cfg.Space.CompactBatch), CompactSleep: n.cfg.Space.CompactSleep,
		DeletionBytesMax: n.deps.Memory.Limit() / deletionShare,
		Busy:             func() bool { return database.Pressure() >= busyPressure },
		// A defragmentation would have to catch up with every compaction step.
		Full: func() bool { return database.Pressure() >= 1 || database.Defragmenting() },
	})
	return err
}

func (n *Node) buildAPI() {
	n.space = &writeguard.Guard{
		MemberID: n.memberID, Node: n.machine, Raft: n.raft, Packer: n.packer,
		Store: n.disk.Store, QuotaBytes: quota.Bytes(n.cfg.Space.QuotaBytes), Disk: n.volume,
	}
	member := &backend.Backend{
		ClusterID: n.clusterID, MemberID: n.memberID, Node: n.machine, Packer: n.packer, Raft: n.raft, Store: n.disk.Store, Audit: n.deps.Audit,
		Buffers: n.deps.Buffers, Memory: n.deps.Memory, Slow: n.slow, Limits: n.cfg.limits(), RoundTrip: n.transport.RoundTrip,
		Logger: n.log, Tracer: n.deps.Tracers.Tracer(Program), Name: n.cfg.Name,
		Network: n.deps.Network, Joining: n.standing.Joining, Observer: pacingObserver{n.metrics, n.transport},
		Replica: n.cfg.auto.Replica, Zone: n.cfg.Zone, Absence: &n.absence,
		Unverified: n.verifier.Err, UnlistedURLs: n.unlistedURLs, InitialPeerURLs: n.cfg.initialPeerURLs(),
		Compared: n.hashChecker.Compared(), Disputed: n.disputed, Conflict: n.conflict, RanAsReplica: n.transport.Replica, Compress: n.cfg.storage.compress,
		InitialRoot: n.cfg.Auth.rootPassword != "", PeerAddress: n.cfg.AdvertisePeerURLs.DialAddresses()[0],
	}
	n.describe = &describe.Service{
		Backend: member, Registry: n.registry, Bus: n.deps.Bus, InitialCluster: n.cfg.listedCluster, AutoCompaction: n.cfg.Space.retention > 0,
		AutoMembership: n.cfg.auto.Enabled,
		QuotaBytes:     n.space.QuotaBytes, ActiveSince: n.transport.ActiveSince,
		Warnings: n.warnings, ClockOffset: n.transport.ClockOffset, Starting: n.deps.Starting,
		RunID: rand.Uint64(), Events: &n.eventLog, Disk: n.volume, Syncs: &n.syncs, Started: time.Now(),
	}
	n.server = api.New(api.Config{
		Backend: member, Guard: n.space, Registry: n.registry, Ring: n.ring, Origin: n.origin, ClaimCopy: n.volume.ClaimCopy,
		ActiveSince: n.transport.ActiveSince, Silence: n.transport.Silence, Forward: n.forward,
		Tokens: n.tokens, Passwords: authorize.NewHasher(n.cfg.Auth.BcryptCost), CheckPorts: n.checkPorts,
	})
}

func (n *Node) buildLoops() {
	n.leaders = background.LeaderChange{
		Raft: n.raft, Node: n.machine, Packer: n.packer, Count: n.metrics.LeaderChanged,
		Election: n.cfg.election(), Log: n.log,
	}
	n.founder = peers.NewFounderCheck(n.client, n.founderCheck())
	n.restored = &peers.RestoreCheck{
		Client: n.client, MemberID: n.memberID, Views: n.views, Committed: n.disk.State.HardState.GetCommit(),
		Term: func() uint64 { return n.raft.Status().Term },
	}
	n.storage = &background.StorageChecker{
		Disk: n.volume, Dir: n.dir, Store: n.disk.Store, Raft: n.raft, Log: n.log, DamageFound: n.damaged, Changed: n.registry.Changed,
		Dispute: n.untrusted, Outgrown: func() bool { return n.isLearner() && n.space.Usage().Full(quota.None) },
	}
	n.tracker = &peers.Tracker{
		Self: &consensusv1.Member{Id: n.memberID, Name: n.cfg.Name, ClientUrls: n.cfg.AdvertiseClientURLs.Strings()},
		Dir:  n.dir, Disk: n.disk, Views: n.views, Raft: n.raft, Events: n.events,
		Addresses: n.addresses, Transport: n.transport, Server: n.peerServer,
		Client: n.client, Founder: n.founder, SetMember: n.server.SetMember, Linger: n.cfg.election(), Log: n.log,
	}
	n.hashes = consistency.Members{
		MemberID: n.memberID, Leads: n.leads, Node: n.machine, Packer: n.packer, Client: n.client, Timeout: n.cfg.limits().RequestTimeout,
		Transport: n.transport, HashChecker: n.hashChecker,
	}
}
