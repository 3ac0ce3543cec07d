package migrate

import (
	"context"
	"errors"
	"regexp"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	migrationv1 "github.com/holdfastdb/holdfast/proto/holdfast/migration/v1"
	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// step is a point in the cutover, with the state in which a kill there leaves the two sides.
type step struct {
	name         string
	at           func(p passage) bool
	fenced, open bool
}

func raisesFence(p passage) bool {
	return p.method == "Alarm" && decode(p.request, &pb.AlarmRequest{}).GetAction() == pb.AlarmRequest_ACTIVATE
}

func importStep(p passage) *migrationv1.ImportRequest {
	if p.method != "Import" {
		return nil
	}
	return decode(p.request, &migrationv1.ImportRequest{})
}

// pageLimit returns the limit of a Range call, and 0 for any other.
func pageLimit(p passage) int64 {
	if p.method != "Range" {
		return 0
	}
	return decode(p.request, &pb.RangeRequest{}).GetLimit()
}

var (
	comparison   = step{name: "at the full comparison", at: func(p passage) bool { return pageLimit(p) > 0 }}
	beforeFence  = step{name: "before the fence", at: raisesFence}
	afterFence   = step{name: "after the fence", fenced: true, at: func(p passage) bool { return raisesFence(p) && p.response != nil }}
	beforeFinish = step{name: "before the target opens", fenced: true, at: func(p passage) bool { return importStep(p).GetFinish() != nil }}
	afterFinish  = step{name: "after the target opens", fenced: true, open: true, at: func(p passage) bool { return beforeFinish.at(p) && p.response != nil }}

	steps = []step{
		{name: "after the claim", at: func(p passage) bool { return importStep(p).GetTake() != nil && p.response != nil }},
		comparison,
		beforeFence,
		afterFence,
		{name: "at the last lease lookup", fenced: true, at: func(p passage) bool { return p.method == "LeaseTimeToLive" }},
		{name: "at the test of the fence", fenced: true, at: func(p passage) bool { return p.method == "DeleteRange" }},
		beforeFinish,
		afterFinish,
	}
)

// interrupted is a cutover that is held at a step.
type interrupted struct {
	*process
	// resume continues the held call, or fails it if the error is not nil.
	resume chan error
	// sourceDown and targetDown make all later calls to a side fail.
	sourceDown, targetDown atomic.Bool
}

// cutoverUntil starts a cutover and returns once it has reached the step.
func (m *migration) cutoverUntil(t *testing.T, s step, flags ...string) *interrupted {
	t.Helper()
	return m.holdAt(t, s, func(relayed *migration) *process { return relayed.start(t, "cutover", flags...) })
}

// holdAt starts a command that makes a cutover, and returns once it has reached the step.
func (m *migration) holdAt(t *testing.T, s step, start func(relayed *migration) *process) *interrupted {
	t.Helper()
	c, reached := &interrupted{resume: make(chan error, 1)}, make(chan struct{})
	var fenced, held atomic.Bool
	hookOf := func(down *atomic.Bool) hook {
		return func(ctx context.Context, p passage) error {
			if down.Load() {
				return status.Error(codes.Unavailable, "the relay is down")
			}
			if afterFence.at(p) {
				fenced.Store(true)
			}
			if fenced.Load() != s.fenced || !s.at(p) || held.Swap(true) {
				return nil
			}
			close(reached)
			select {
			case err := <-c.resume:
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
	c.process = start(m.through(relay(t, m.source, hookOf(&c.sourceDown)), relay(t, m.target, hookOf(&c.targetDown))))
	awaitClosed(t, reached)
	return c
}

// prepared returns a migration whose target has been following, and whose migrator is stopped.
func prepared(t *testing.T) *migration {
	t.Helper()
	m := simple(t)
	m.source.grant(t, 1, 600)
	m.source.put(t, "leased", "", 1)
	m.follow(t).Kill()
	return m
}

// recovered checks that only the source is writable, and writes to it so that the next cutover has work.
func (m *migration) recovered(t *testing.T) {
	t.Helper()
	m.requireWritable(t, true, false)
	m.source.put(t, "key", "value", 0)
}

func TestCutoverIsKilledAtEachStep(t *testing.T) {
	t.Parallel()
	m := prepared(t)
	for _, s := range steps {
		t.Log(s.name)
		m.cutoverUntil(t, s).Kill()
		m.requireWritable(t, !s.fenced, s.open)
		m.start(t, "abort").succeeds(t)
		m.recovered(t)
	}
	// The fence survives a restart, and a second cutover lifts it while it compares.
	m.cutoverUntil(t, beforeFinish).Kill()
	m.source.Kill(t, "s1", syscall.SIGKILL)
	m.source.Start(t, "s1")
	m.start(t, "status").fails(t, "neither side accepts writes", "holdfast migrate abort")
	c := m.cutoverUntil(t, comparison)
	m.recovered(t)
	c.resume <- nil
	c.succeeds(t)
	m.requireWritable(t, false, true)
	m.requireEqual(t)
}

func TestCutoverFailsAtEachStep(t *testing.T) {
	t.Parallel()
	m := prepared(t)
	for _, s := range steps {
		t.Log(s.name)
		c := m.cutoverUntil(t, s)
		c.resume <- status.Error(codes.InvalidArgument, "injected failure")
		if s.open {
			c.succeeds(t)
			m.requireWritable(t, false, true)
			m.requireEqual(t)
			return
		}
		c.fails(t, "injected failure")
		m.recovered(t)
	}
}

func TestCutoverLosesASide(t *testing.T) {
	t.Parallel()
	m := prepared(t)
	interrupt := func(c *interrupted) { require.NoError(t, c.Signal(syscall.SIGINT)) }

	c := m.cutoverUntil(t, afterFence, "--fence-timeout=5s")
	c.targetDown.Store(true)
	c.resume <- nil
	c.fails(t, "--fence-timeout", "the source accepts writes and the target does not")
	m.recovered(t)

	c = m.cutoverUntil(t, afterFence, "--command-timeout=5s")
	c.sourceDown.Store(true)
	interrupt(c)
	c.resume <- nil
	c.fails(t, "interrupted", "the source may be fenced", "holdfast migrate abort")
	m.requireWritable(t, false, false)
	m.start(t, "abort").succeeds(t)
	m.recovered(t)

	c = m.cutoverUntil(t, afterFinish, "--command-timeout=5s")
	c.targetDown.Store(true)
	interrupt(c)
	c.fails(t, "the source stays fenced", "holdfast migrate cutover")
	m.requireWritable(t, false, true)

	m.target.Kill(t, "s1", syscall.SIGKILL)
	m.start(t, "abort", "--command-timeout=1s").fails(t, "no fence was lifted", "--force")
	require.False(t, m.source.writable(t))
	m.start(t, "abort", "--force").succeeds(t)
	require.True(t, m.source.writable(t))
	m.target.Start(t, "s1")
	m.start(t, "status").fails(t, "both sides accept writes")
	m.start(t, "cutover").fails(t, "both sides accept writes")
	m.start(t, "abort").succeeds(t)
	m.recovered(t)
}

func TestCutoverIsOvertaken(t *testing.T) {
	t.Parallel()
	m := prepared(t)
	// Neither a late fence nor a late step that opens the target outlasts an abort.
	for _, s := range []step{beforeFence, beforeFinish} {
		c := m.cutoverUntil(t, s)
		m.start(t, "abort").succeeds(t)
		c.resume <- nil
		c.fails(t, "has taken over")
		m.recovered(t)
	}

	c := m.cutoverUntil(t, step{fenced: true, at: func(p passage) bool { return p.method == "LeaseTimeToLive" }})
	for _, alarm := range call(t, m.source, m.source.Alarm, &pb.AlarmRequest{}).GetAlarms() {
		call(t, m.source, m.source.Alarm, &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, MemberID: alarm.GetMemberID(), Alarm: alarm.GetAlarm()})
	}
	c.resume <- nil
	c.fails(t, "the fence on the source was lifted")
	m.recovered(t)

	// A cutover to another target fences the source after this one has begun.
	c = m.cutoverUntil(t, afterFence)
	const importBit = 1 << 20
	own := call(t, m.source, m.source.Alarm, &pb.AlarmRequest{}).GetAlarms()[0]
	other := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: own.GetMemberID() ^ importBit, Alarm: own.GetAlarm()}
	call(t, m.source, m.source.Alarm, other)
	c.resume <- nil
	c.fails(t, "a cutover to another target")
	other.Action = pb.AlarmRequest_DEACTIVATE
	call(t, m.source, m.source.Alarm, other)
	m.recovered(t)

	// A running migrator cancels a cutover that has died, and follows again.
	run := m.follow(t)
	m.cutoverUntil(t, afterFence).Kill()
	run.Await(t, "lifted a fence")
	m.recovered(t)
	m.awaitRevision(t)
}

func TestComparisonLimitsItsPages(t *testing.T) {
	t.Parallel()
	m := prepared(t)
	m.source.fill(t, "k/", 1200, 1)
	var first atomic.Int64
	from := relay(t, m.source, func(_ context.Context, p passage) error {
		switch limit := pageLimit(p); {
		case limit == 0 || p.response != nil:
		case first.CompareAndSwap(0, limit):
			return status.Error(codes.DeadlineExceeded, "injected timeout")
		case limit > 500, limit >= first.Load() && len(decode(p.request, &pb.RangeRequest{}).GetKey()) == 1:
			return status.Errorf(codes.InvalidArgument, "a page of %d keys is too large", limit)
		}
		return nil
	})
	m.through(from, m.target.Endpoints()[0]).start(t, "cutover").succeeds(t)
}

// etcd before 3.6 can list an alarm that it does not enforce. The relay makes any release look like that.
func TestFenceWithoutEffect(t *testing.T) {
	t.Parallel()
	m := prepared(t)
	m.start(t, "cutover").succeeds(t)
	alarms, err := proto.Marshal(call(t, m.source, m.source.Alarm, &pb.AlarmRequest{}))
	require.NoError(t, err)
	startProgram(t, "holdfast", "migrate", "abort", "--force", m.flags[0]).succeeds(t)
	m = m.through(relay(t, m.source, func(_ context.Context, p passage) error {
		if p.method == "Alarm" && p.response != nil {
			p.response.ProtoReflect().SetUnknown(alarms)
		}
		return nil
	}), m.target.Endpoints()[0])
	m.start(t, "status").fails(t, "both sides accept writes")
	m.start(t, "cutover").fails(t, "both sides accept writes")
}

func TestCutoverFindsADifference(t *testing.T) {
	t.Parallel()
	// The comparison must split its transactions for this target.
	m := between(startEtcd(t, framework.Options{}), newSide(t, framework.Standalone(t, framework.Options{Args: []string{"--max-txn-ops=3"}})))
	m.follow(t).Kill()
	// The relay changes a value on its way to the target: first one that is written just before the fence.
	corrupt := relay(t, m.source, func(_ context.Context, p passage) error {
		if p.method != "Watch" || p.response == nil {
			return nil
		}
		response := decode(p.response, &pb.WatchResponse{})
		for _, event := range response.GetEvents() {
			if string(event.GetKv().GetKey()) == "damaged" {
				event.Kv.Value = []byte("other")
			}
		}
		data, err := proto.Marshal(response)
		p.response.ProtoReflect().SetUnknown(data)
		return err
	})
	lying := &migration{source: &side{conn: framework.Dial(t, corrupt)}, target: m.target, flags: m.flags}
	c := lying.cutoverUntil(t, beforeFence)
	m.source.fill(t, "intact/", 20, 10)
	m.source.put(t, "damaged", "value", 0)
	c.resume <- nil
	c.fails(t, "the target differs from the source", `"damaged"`, "the source accepts writes")
	m.recovered(t)

	c = &interrupted{process: m.start(t, "cutover")}
	c.fails(t, "the target differs from the source", `"damaged"`)
	require.NotContains(t, c.Output(), "fencing the source")
	m.recovered(t)
}

func TestRefusals(t *testing.T) {
	t.Parallel()
	m := simple(t)
	source, target := m.source, m.target
	source.put(t, "key", "value", 0)
	startProgram(t, "holdfast", "migrate", "run", "--to=127.0.0.1:1").fails(t, "--from is empty")
	m.start(t, "cutover").fails(t, `start "holdfast migrate run" first`)
	between(target, source).start(t, "run").fails(t, "it is not Holdfast")
	between(target, target).start(t, "run").fails(t, "the same cluster")

	call(t, target, target.RoleAdd, &pb.AuthRoleAddRequest{Name: "precious"})
	m.start(t, "run").fails(t, "the cluster is not empty")
	_, err := migrationv1.NewMigrationClient(target.conn).Import(target.ctx(t), &migrationv1.ImportRequest{})
	require.Equal(t, codes.InvalidArgument, status.Code(err))
	_, metrics := framework.Get(t, target.ClientURL("s1")+"/metrics")
	require.Equal(t, "holdfast_feature_level 2", regexp.MustCompile(`(?m)^holdfast_feature_level .*`).FindString(metrics), "a refused import leaves the level alone")
	call(t, target, target.RoleDelete, &pb.AuthRoleDeleteRequest{Role: "precious"})
	target.grant(t, 1, 600)
	m.start(t, "run").fails(t, "the target is not empty")
	call(t, target, target.LeaseRevoke, &pb.LeaseRevokeRequest{ID: 1})
	target.enableAuth(t, "secret")
	m.start(t, "run", "--to-user=root:secret").fails(t, "auth is enabled on the target but not on the source")
	call(t, target, target.AuthDisable, &pb.AuthDisableRequest{})
	target.token = ""
	require.True(t, target.writable(t))

	m.follow(t).Kill()
	m.start(t, "cutover", "--yes=false").fails(t, "confirm it with --yes")
	other := between(startEtcd(t, framework.Options{}), target)
	for _, command := range []string{"run", "cutover", "abort", "status"} {
		other.start(t, command).fails(t, "the target has imported from cluster")
	}

	alarm := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: 7, Alarm: pb.AlarmType_CORRUPT}
	call(t, source, source.Alarm, alarm)
	m.start(t, "cutover").fails(t, "a CORRUPT alarm for member 7")
	m.start(t, "abort").fails(t, "a CORRUPT alarm for member 7")
	require.False(t, source.writable(t))
}

// A full source can be migrated, and is then fenced against deletes too.
func TestSourceOverItsQuota(t *testing.T) {
	t.Parallel()
	source := startEtcd(t, framework.Options{Args: []string{"--quota-backend-bytes=1000000"}})
	m := between(source, newSide(t, framework.Standalone(t, framework.Options{})))
	source.fill(t, "k/", 10, 10)
	m.follow(t).Kill()
	await(t, "the source to fill up", func() bool {
		_, err := source.Put(source.ctx(t), &pb.PutRequest{Key: []byte("large"), Value: make([]byte, 300_000)})
		return errors.Is(err, rpctypes.ErrGRPCNoSpace)
	})
	c := m.cutoverUntil(t, beforeFence)
	source.deletePrefix(t, "k/")
	c.resume <- nil
	c.succeeds(t)
	m.requireWritable(t, false, true)
	m.requireEqual(t)
	m.target.put(t, "key", "the alarms are not copied", 0)
}
