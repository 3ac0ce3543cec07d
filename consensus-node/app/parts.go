package app

import (
	"context"
	"errors"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/authorize"
	"github.com/holdfastdb/holdfast/consensus-node/internal/background"
	"github.com/holdfastdb/holdfast/consensus-node/internal/background/consistency"
	"github.com/holdfastdb/holdfast/consensus-node/internal/background/spacealarm"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node/load"
	"github.com/holdfastdb/holdfast/consensus-node/internal/node/outbox"
	"github.com/holdfastdb/holdfast/consensus-node/internal/raft/raftnode"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/base/lifecycle"
)

// Parts returns the node's goroutines in start order. Servers go after them, and LastPart after the
// servers.
func (n *Node) Parts() []lifecycle.Part {
	raiseAlarm := func(ctx context.Context) error {
		n.cfg.Space.warn(n.log)
		return n.spaceAlarm().RaiseWhenFull(ctx, n.log)
	}
	compaction := background.Compactor{
		Mode:      background.CompactionMode(n.cfg.Space.CompactMode.String()),
		Retention: n.cfg.Space.retention, Timeout: n.cfg.limits().RequestTimeout, Timing: n.cfg.timing(),
		Leads: n.leads, Views: n.views, Readable: n.machine.Readable, Dir: n.dir, Packer: n.packer, Log: n.log,
	}
	feed := outbox.BusPublisher{
		Bus: n.deps.Bus, Ring: n.ring, Interest: n.interest, Origin: n.origin, Always: n.deps.SpeakAlways,
		Generation: n.views.Generation, Tracer: n.deps.Tracers.Tracer(Program),
	}
	root := authorize.InitialRoot{
		Backend: n.describe.Backend, Password: n.cfg.Auth.rootPassword, Serve: n.server.ServeAdmin,
	}
	verifySkipped := func(ctx context.Context) error { return background.VerifySkipped(ctx, n.disk.Store, n.log) }
	parts := []lifecycle.Part{
		{Name: "data directory", Run: n.watchStore},
		{Name: "data directory paths", Run: n.dir.Watch},
		{Name: "startup memory", Run: background.FreeStartMemory},
		{Name: "database check", Run: verifySkipped},
		{Name: "initial corruption check", Start: n.initialCheck},
		{Name: "raft log", Run: n.disk.PrepareLog},
		{Name: "transport", Stop: func(context.Context) error { n.transport.Close(); return nil }},
		{Name: "apply", Run: n.runApply},
		{Name: "raft", Run: n.runRaft, Stop: n.handOver},
		{Name: "proposals", Run: n.packer.Run},
		{Name: "leases", Run: n.server.RunLeases},
		{Name: "tokens", Run: n.extendTokens},
		{Name: "initial root password", Run: root.Run},
		{Name: "members", Run: n.standing.Track},
		{Name: "corruption check", Run: n.checkConsistency},
		{Name: "storage health", Run: n.storage.Run},
		{Name: "scrub", Run: func(ctx context.Context) error { return background.Scrub(ctx, n.disk.Store) }},
		{Name: "quota", Run: raiseAlarm},
		{Name: "space alarms", Run: n.alarms.Run},
		{Name: "compaction", Run: compaction.Run},
		{Name: "compression", Run: n.startCompression},
		{Name: "growth", Run: n.describe.Run},
		{Name: "events", Run: func(ctx context.Context) error { return n.describe.Observe(ctx, n.cfg.Name) }},
		{Name: "feed", Run: feed.Run},
		{Name: "leaders", Run: n.leaders.Watch},
		{Name: "changelog", Run: n.leaders.MarkCurrent},
		{Name: "load", Run: func(ctx context.Context) error { return load.Watch(ctx, n.log, n.registry.SetBusy) }},
		{Name: "saturation", Run: n.processors.Run},
		{Name: "history", Run: func(ctx context.Context) error {
			return n.standing.MarkUnusable(n.hashChecker.Run(ctx))
		}},
		{Name: "edited database", Run: func(ctx context.Context) error {
			return n.standing.MarkUnusable(n.verifier.Run(ctx, n.hashes))
		}},
		{Name: "founder check", Run: n.founder.Run},
		{Name: "prober", Run: n.prober.Run},
		{Name: "open ports", Run: n.stopIfExposed},
		{Name: "absence", Run: n.absence.Run},
	}
	parts = append(parts, n.autoDefragParts()...)
	if n.cfg.auto.Enabled {
		parts = append(parts, lifecycle.Part{Name: "own membership", Run: n.reconciler.Run},
			lifecycle.Part{Name: "admission", Run: n.admission.Run})
	}
	if n.cfg.auto.Replica {
		parts = append(parts, lifecycle.Part{Name: "replica", Run: func(ctx context.Context) error {
			n.registry.TrackReplica(ctx, n.describe.Backend.Timing, n.machine.Readable, n.log)
			return nil
		}})
	}
	return parts
}

// LastPart transfers leadership at shutdown. It goes after the servers so that it stops first, while
// the successor's messages still arrive and new calls can be redirected to it.
func (n *Node) LastPart() lifecycle.Part {
	return lifecycle.Part{Name: "leadership", Stop: n.handOver}
}

// handOver transfers leadership, unless too few voters are connected to elect a successor.
func (n *Node) handOver(ctx context.Context) error {
	voters, connected := member.CountVoters(n.views.Members().Members(), func(m member.Member) bool {
		return m.ID == n.memberID || !n.transport.ActiveSince(m.ID).IsZero()
	})
	if connected <= voters/2 {
		return nil
	}
	return n.leaders.HandOver(ctx)
}

// watchStore notifies readers and waiting writes of database commits. It returns the first write
// failure, which ends the process.
func (n *Node) watchStore(ctx context.Context) error {
	for ctx.Err() == nil || len(n.failed) > 0 { // also report a failure during shutdown
		select {
		case err := <-n.failed:
			return err
		case <-n.durable:
			n.machine.Refresh()
			n.packer.Resume()
		case <-ctx.Done():
		}
	}
	return nil
}

func (n *Node) extendTokens(ctx context.Context) error {
	if n.tokens.Simple == nil {
		<-ctx.Done()
		return nil
	}
	return n.tokens.Simple.Extend(ctx, n.views.Auth, n.server.ServeAdmin)
}

func (n *Node) runApply(ctx context.Context) error {
	if err := n.machine.Run(ctx); err != nil { // only the database can fail
		return failure.Wrap(failure.Storage, "the node cannot go on", err)
	}
	return nil
}

func (n *Node) runRaft(ctx context.Context) error {
	err := n.raft.Run(ctx, n.transport, n.machine)
	if rollback, ok := errors.AsType[*raftnode.RolledBackError](err); ok {
		return n.standing.MarkUnusable(n.dir.Reject(rollback.Error()))
	}
	if _, ok := errors.AsType[*raftnode.FatalError](err); ok {
		return n.standing.MarkUnusable(failure.Wrap(failure.Storage, "the node cannot go on", err))
	}
	return err
}

// initialCheck compares this member with the others before Raft starts, if the gate is enabled.
func (n *Node) initialCheck(ctx context.Context) error {
	if !n.cfg.Consistency.checksAtStart() {
		return nil
	}
	if err := consistency.New(n.hashes, n.log).Initial(ctx); ctx.Err() != nil {
		return ctx.Err()
	} else if err != nil {
		return failure.Wrap(failure.Storage, "the data in "+n.cfg.DataDir+" cannot be served", err)
	}
	return nil
}

func (n *Node) checkConsistency(ctx context.Context) error {
	settings := n.cfg.Consistency
	schedule := consistency.Schedule{Compare: settings.CheckTime, Timeout: n.hashes.Timeout, Leads: n.leads}
	if settings.Gates.Enabled(gateCompactHash) {
		schedule.Compacted = settings.CompactHashCheckTime
	}
	return consistency.New(n.hashes, n.log).Run(ctx, schedule)
}

func (n *Node) spaceAlarm() spacealarm.Local {
	return spacealarm.Local{
		MemberID: n.memberID, RequestBytesMax: int64(n.cfg.RequestBytesMax),
		Node: n.machine, Raft: n.raft, Guard: n.space, Client: n.client,
	}
}

// isLearner reports whether this member is a learner or a replica now.
func (n *Node) isLearner() bool { return n.raft.Status().Learner }

func (n *Node) startCompression(ctx context.Context) error {
	if !n.cfg.storage.compress {
		return nil
	}
	return background.CompressionStarter{
		Disk: n.disk, Levels: n.levels, Packer: n.packer, Leads: n.leads, Log: n.log,
		Interval: n.cfg.timing().Heartbeat, Timeout: n.cfg.limits().RequestTimeout,
	}.Run(ctx)
}
