package migrate

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/holdfastdb/holdfast/cli/internal/connect"
	"github.com/holdfastdb/holdfast/cli/internal/follow"
	changelogv1 "github.com/holdfastdb/holdfast/proto/holdfast/changelog/v1"
	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
	"github.com/holdfastdb/holdfast/services/base/timing"
)

// partBytes is the target's limit for one part of a message.
const partBytes = 256 << 10

// errDisplaced means that the target refused a request because another command has claimed it since.
var errDisplaced = errors.New("another migrate command has taken over the target")

var errNoSpace = errors.New(`the target is out of space: raise its --quota-backend-bytes or free its disk, ` +
	`then run "etcdctl alarm disarm" on it if its alarm does not clear within seconds`)

// errLogin is returned, wrapped, if the target refuses every login.
var errLogin = errors.New("the target needs a login with the root role, and has the source's users as of the last " +
	"copied change: if the password has changed since, give the old one with --to-user and --to-password-file")

// target is a connection to the Holdfast cluster. The import replaces its users with the source's, so
// it falls back from the login of --to-user to that of --from-user.
type target struct {
	log     *slog.Logger
	logins  []*connect.Client
	current atomic.Int32
}

// Invoke implements grpc.ClientConnInterface.
func (t *target) Invoke(ctx context.Context, method string, request, response any, options ...grpc.CallOption) (err error) {
	first := int(t.current.Load())
	var outdated error
	for i := range t.logins {
		login := (first + i) % len(t.logins)
		err = t.logins[login].Invoke(ctx, method, request, response, options...)
		if status.Code(err) != codes.PermissionDenied && !errors.Is(err, rpctypes.ErrGRPCAuthFailed) && !errors.Is(err, rpctypes.ErrGRPCUserNotFound) {
			t.current.Store(int32(login))
			return err
		}
		if connect.Transient(err) {
			outdated = err
		}
	}
	if outdated != nil { // its password file may still change
		return outdated
	}
	return fmt.Errorf("%w; %w", plain(err), errLogin)
}

// NewStream implements grpc.ClientConnInterface.
func (t *target) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, options ...grpc.CallOption) (grpc.ClientStream, error) {
	return t.logins[t.current.Load()].NewStream(ctx, desc, method, options...)
}

// wait returns the length of a wait for the target.
func (t *target) wait(w timing.Wait) time.Duration { return t.logins[t.current.Load()].Wait(w) }

func (t *target) status(ctx context.Context) (*migrationv1.ImportResponse, error) {
	response, err := connect.Call(ctx, t.log, "read the target's state", migrationv1.NewMigrationClient(t).ImportStatus, &migrationv1.ImportStatusRequest{})
	if status.Code(err) == codes.Unimplemented {
		return nil, errors.New("it is not Holdfast, or its release has no live migration: check --to")
	}
	return response, err
}

// leases returns the granted TTL of each of the target's leases.
func (t *target) leases(ctx context.Context) (map[int64]int64, error) {
	request := &changelogv1.ChangesRequest{Revision: math.MaxInt64, State: true}
	response, err := connect.Call(ctx, t.log, "read the target's leases",
		changelogv1.NewChangelogClient(t).Changes, request)
	ttls := map[int64]int64{}
	for _, lease := range response.GetState().GetLeases() {
		ttls[lease.GetId()] = lease.GetTtlS()
	}
	return ttls, err
}

// asSource returns the target for the reads that package follow offers.
func (t *target) asSource() *follow.Source {
	return &follow.Source{Client: t.logins[t.current.Load()], Logger: t.log}
}

// force promotes a standby, bump revisions higher. It first clears the NOSPACE alarms, which would refuse the
// promotion although its compaction frees space. A write that does not fit raises them again.
func (t *target) force(ctx context.Context, seen *migrationv1.State, bump int64) (*claim, error) {
	alarm := pb.NewMaintenanceClient(t).Alarm
	list := &pb.AlarmRequest{Alarm: pb.AlarmType_NOSPACE}
	raised, err := connect.Call(ctx, t.log, "read the target's alarms", alarm, list)
	for _, a := range raised.GetAlarms() {
		request := &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, MemberID: a.GetMemberID(), Alarm: a.GetAlarm()}
		if _, err := connect.Call(ctx, t.log, "disarm the target's alarm", alarm, request); err != nil {
			return nil, err
		}
	}
	if err != nil {
		return nil, err
	}
	return t.take(ctx, seen, migrationv1.Purpose_PURPOSE_UNSPECIFIED, &migrationv1.Take{BumpRevision: bump})
}

// complete reports whether the target has all keys of the source as of its revision, and has
// reached the first snapshot.
func complete(target *migrationv1.ImportResponse) bool {
	state := target.GetState()
	return target.GetRevision() >= max(state.GetBaseRevision(), state.GetClaim().GetSnapshotRevision())
}

// step sends one import request, and retries until its outcome is known or ctx ends.
func (t *target) step(ctx context.Context, request *migrationv1.ImportRequest) (*migrationv1.ImportResponse, error) {
	send := func(ctx context.Context, request *migrationv1.ImportRequest, _ ...grpc.CallOption) (*migrationv1.ImportResponse, error) {
		response, err := migrationv1.NewMigrationClient(t).Import(ctx, request)
		switch {
		case status.Code(err) == codes.Aborted:
			return nil, errDisplaced
		case errors.Is(err, rpctypes.ErrGRPCNoSpace):
			return nil, errNoSpace
		case err != nil && !connect.Transient(err):
			return nil, plain(err)
		}
		return response, err
	}
	return connect.Call(ctx, t.log, "write to the target", send, request)
}

// claim is one command's exclusive right to change the target. A later claim invalidates it. It is not safe
// for concurrent use.
type claim struct {
	target *target
	// last is the target's state after the claim's latest step.
	last *migrationv1.ImportResponse
	// answered is when last arrived.
	answered time.Time
	own      *migrationv1.Claim
	// continuing is set while the target has a message without its last part.
	continuing bool
}

// claimNumber returns a counter that grows each time a command takes over the target. The released field is named
// generation, which elsewhere means the life of a cluster.
func claimNumber(c *migrationv1.Claim) uint64 { return c.GetGeneration() }

// take claims the target as the successor of the claim in seen, whose description of the source it keeps.
// It returns errDisplaced if another command has claimed the target since seen was read.
func (t *target) take(ctx context.Context, seen *migrationv1.State, purpose migrationv1.Purpose, take *migrationv1.Take) (*claim, error) {
	own := proto.CloneOf(seen.GetClaim())
	own.Generation = claimNumber(seen.GetClaim()) + 1
	own.Token = max(rand.Uint64(), 1)
	own.Purpose = purpose
	take.SourceClusterId = seen.GetSourceClusterId()
	last, err := t.step(ctx, &migrationv1.ImportRequest{Claim: own, Step: &migrationv1.ImportRequest_Take{Take: take}})
	if err != nil {
		return nil, err
	}
	return &claim{target: t, last: last, answered: time.Now(), own: own}, nil
}

// release ends the claim in seen, so that a waiting command continues at once. It ignores errors, because that command
// also continues once the claim's heartbeats have stopped.
func (t *target) release(ctx context.Context, seen *migrationv1.State) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), t.wait(2*timing.T))
	defer cancel()
	_, _ = t.take(ctx, seen, migrationv1.Purpose_PURPOSE_UNSPECIFIED, &migrationv1.Take{})
}

// recordRefusal ends the claim in seen, and stores that the source has another history.
func (t *target) recordRefusal(ctx context.Context, seen *migrationv1.State) {
	if seen != nil && !seen.GetClaim().GetSourceRefused() {
		seen = proto.CloneOf(seen)
		seen.Claim.SourceRefused = true
		t.release(ctx, seen)
	}
}

// takeToFollow claims the target for a "run" command. If seen is nil, the first snapshot describes the source.
func (t *target) takeToFollow(ctx context.Context, seen *migrationv1.State, first *follow.Snapshot, standby bool,
) (*claim, error) {
	if seen = proto.CloneOf(seen); seen == nil {
		claim := &migrationv1.Claim{SnapshotRevision: first.Revision, SourceGeneration: first.Generation}
		if first.Etcd {
			claim.SnapshotIndex = max(first.Index, 1)
		}
		seen = &migrationv1.State{SourceClusterId: first.ClusterID, Claim: claim}
	}
	seen.Claim.Standby, seen.Claim.SourceRefused = standby, false
	return t.take(ctx, seen, migrationv1.Purpose_PURPOSE_FOLLOW, &migrationv1.Take{})
}

// errFinished is returned by seize if the target is open.
var errFinished = errors.New("the cutover has finished")

// seize takes over an import that has begun, whichever command is running it.
func (t *target) seize(ctx context.Context, purpose migrationv1.Purpose, reopen bool) (*claim, error) {
	for {
		now, err := t.status(ctx)
		switch state := now.GetState(); {
		case err != nil:
			return nil, err
		case state == nil:
			return nil, errors.New("it has no record of a migration")
		case state.GetFinished() != nil && !reopen:
			return nil, errFinished
		default:
			c, err := t.take(ctx, state, purpose, &migrationv1.Take{Reopen: reopen})
			if !errors.Is(err, errDisplaced) {
				return c, err
			}
		}
	}
}

// next sends a request with the claim's next sequence number. After an error the claim must not be used again.
func (c *claim) next(ctx context.Context, request *migrationv1.ImportRequest) error {
	request.Claim, request.Sequence = c.own, c.last.GetState().GetSequence()+1
	response, err := c.target.step(ctx, request)
	if err == nil {
		c.last = response
		c.answered = time.Now()
	}
	return err
}

// targetTime converts a time of this process to the clock of a standby's leader, in Unix milliseconds. The leader
// read its clock before it answered, so the result errs toward the past.
func (c *claim) targetTime(t time.Time) int64 {
	return c.last.GetState().GetStepUnixMs() + t.Sub(c.answered).Milliseconds()
}

// send sends changes to the target, in as many parts as they need. If hold is set, the target applies them only
// together with those of the next call: protobuf decodes concatenated messages as one.
func (c *claim) send(ctx context.Context, changes *migrationv1.Changes, hold bool) error {
	data, err := changes.MarshalVT()
	for more := true; err == nil && more; more = len(data) > 0 {
		n := min(len(data), partBytes)
		part := &migrationv1.Part{
			Data: data[:n], First: !c.continuing, Last: n == len(data) && !hold,
			AuthEnabled: changes.GetAuth().GetEnabled(),
		}
		c.continuing = !part.GetLast()
		data = data[n:]
		err = c.next(ctx, &migrationv1.ImportRequest{Step: &migrationv1.ImportRequest_Part{Part: part}})
	}
	return err
}
