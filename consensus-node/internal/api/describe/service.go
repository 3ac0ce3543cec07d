// Package describe serves the node's part of `holdfast status`: what it knows about itself, the services that
// have joined it, and the backups that have reported. Nothing here needs a quorum or is stored.
package describe

import (
	"context"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/consensus-node/internal/api/backend"
	"github.com/holdfastdb/holdfast/consensus-node/internal/api/discovery"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/member"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/migration"
	"github.com/holdfastdb/holdfast/consensus-node/internal/state/mvcc"
	"github.com/holdfastdb/holdfast/consensus-node/internal/storage/space"
	statusv1 "github.com/holdfastdb/holdfast/proto/holdfast/status/v1"
	"github.com/holdfastdb/holdfast/services/base/clock"
	"github.com/holdfastdb/holdfast/services/base/version"
	"github.com/holdfastdb/holdfast/services/bus"
)

// Service implements statusv1.NodeServer and statusv1.BackupsServer.
type Service struct {
	statusv1.UnimplementedNodeServer
	statusv1.UnimplementedBackupsServer
	Backend  *backend.Backend
	Registry *discovery.Registry
	// ActiveSince returns since when a member has been connected to this one, or zero if it is not.
	ActiveSince func(id uint64) time.Time

	Bus bus.Bus // may be nil
	// InitialCluster is the value of --initial-cluster, or empty if the flag is not set.
	InitialCluster string
	// AutoMembership is the value of --auto-membership, with which a member rejoins by InitialCluster.
	AutoMembership bool
	AutoCompaction bool
	QuotaBytes     int64
	// Warnings returns those about the data directory and the members' addresses.
	Warnings func(context.Context) []string
	// ClockOffset returns how far a member's wall clock is ahead.
	ClockOffset func(id uint64) time.Duration
	Events      *Events
	Disk        *space.Monitor
	Syncs       *Syncs
	Started     time.Time
	// Starting returns DescribeResponse.Starting. It may be nil.
	Starting func() bool
	// RunID is the value of DescribeResponse.Run.
	RunID uint64

	growth   growth
	backups  backups
	estimate estimate
}

// Run samples the size of the database until ctx ends.
func (s *Service) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		if keys := s.Backend.Node.Keys(); keys != nil {
			s.growth.add(s.sample(keys))
		}
		_ = clock.Pause(ctx, sampleInterval) // the loop ends with ctx
	}
	return nil
}

func (s *Service) sample(kv *mvcc.View) sample {
	return sample{at: time.Now(), bytes: s.Backend.Store.SizeInUse(), revision: kv.Revision(), keys: kv.Keys(), compacted: kv.CompactRevision()}
}

// Describe returns the node's local state.
func (s *Service) Describe(ctx context.Context, request *statusv1.DescribeRequest) (*statusv1.DescribeResponse, error) {
	view, err := s.Backend.Node.Current()
	if err != nil {
		return nil, err
	}
	defer view.Release()
	response := &statusv1.DescribeResponse{
		Version: version.Holdfast, Commit: version.Commit(), Warnings: s.Backend.Network.Warnings(), Bus: bus.Link(s.Bus),
		Services: s.Registry.Registrations(), Backups: s.backups.list(time.Now()), Run: s.RunID, Memory: s.Backend.Memory.Report(),
		Leases: new(uint64(view.Leases.Len())), Importing: migration.Active(view.Import), Growth: s.growth.until(s.sample(view.KV)),
	}
	response.UptimeMs, response.Disk = new(uint64(time.Since(s.Started).Milliseconds())), s.disk()
	response.Growth.AutoCompaction, response.Compression = s.AutoCompaction, s.compression()
	response.Standby = s.Backend.Node.Standby()
	response.Starting = s.Starting != nil && s.Starting()
	s.describeTiming(response, view.Members.Members())
	if at := s.Backend.Store.Verified(); !at.IsZero() {
		response.VerifiedAgeMs = new(uint64(time.Since(at).Milliseconds()))
	}
	response.Warnings = append(response.Warnings, s.Warnings(ctx)...)
	if inUse := s.Backend.Store.SizeInUse() + s.Backend.Store.PendingStored(); s.QuotaBytes > 0 && inUse >= s.QuotaBytes/2 {
		response.NoHistory = noHistory(view.KV, view.Values.Row, inUse)
	}
	response.Conflict, _ = s.Backend.Conflict()
	alarms := s.Backend.Alarms(view, pb.AlarmType_NONE)
	response.Causes = causesOf(s.Backend.MemberStatus(), alarms)
	for _, alarm := range alarms {
		response.Alarms = append(response.Alarms, int32(alarm.GetAlarm()))
	}
	// The list of a member that has no leader, or has just joined, may be stale.
	if self, listed := view.Members.Get(s.Backend.MemberID); listed && s.Backend.Raft.Status().Leader != 0 {
		var urls []string
		moved := false // the flag may be right, and the member list out of date
		for _, m := range view.Members.Members() {
			moved = moved || len(s.Backend.UnlistedURLs(m)) > 0
			if !m.Learner || m.Started() && strings.Contains(","+s.InitialCluster, ","+m.Name+"=") { // voters do not list replicas
				urls = append(urls, m.PeerURLs...)
			}
		}
		if s.Backend.Replica && !self.Learner {
			response.Warnings = append(response.Warnings, "--replica has no effect on a voter: drop the flag, or remove the member and let it join again")
		}
		if warning := compareInitialCluster(s.InitialCluster, urls, s.AutoMembership); warning != "" && !moved {
			response.Warnings = append(response.Warnings, warning)
		}
	}
	if request.GetTableSums() {
		response.TableSums = view.TableSums()
	}
	if request.GetEvents() {
		response.Events = s.Events.list(time.Now())
	}
	if request.GetRaftStatus() {
		response.RaftStatus, err = s.Backend.Raft.StatusJSON(ctx)
	}
	return response, err
}

func (s *Service) describeTiming(response *statusv1.DescribeResponse, members []member.Member) {
	model := s.Backend.Limits.Timing
	response.HeartbeatMs, response.ElectionMs = uint32(model.Heartbeat.Milliseconds()), uint32(model.Election.Milliseconds())
	response.RoundTripUs, response.ClockOffsetMs = map[uint64]uint64{}, map[uint64]int64{}
	for _, m := range members {
		response.ClockOffsetMs[m.ID] = s.ClockOffset(m.ID).Milliseconds()
		if !s.ActiveSince(m.ID).IsZero() {
			response.RoundTripUs[m.ID] = uint64(s.Backend.RoundTrip(m.ID).Microseconds())
		}
	}
}

// Report records the state of a backup process.
func (s *Service) Report(_ context.Context, report *statusv1.ReportRequest) (*statusv1.ReportResponse, error) {
	return &statusv1.ReportResponse{}, s.backups.add(time.Now(), report)
}
