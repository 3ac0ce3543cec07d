package migrate

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
)

// expired returns a finished migration whose target has since deleted the two keys of a lease.
func expired(t *testing.T, target *framework.Cluster) *migration {
	t.Helper()
	m := between(startEtcd(t, framework.Options{}), newSide(t, target))
	m.source.grant(t, 1, 600)
	m.source.put(t, "leased", "", 1)
	m.source.put(t, "plain", "", 0)
	m.follow(t).Kill()
	cutover := m.cutoverUntil(t, beforeFence) // so that the lease cannot expire on the source first
	m.source.grant(t, 2, 3)
	m.source.put(t, "short/a", "", 2)
	m.source.put(t, "short/b", "", 2)
	cutover.resume <- nil
	const clusters = `cluster [0-9a-f]+ at \S+ \(--from\) and cluster [0-9a-f]+ at \S+ \(--to\)\.\n`
	require.Regexp(t, `(?s)This applies to `+clusters+`.*Changed `+clusters, cutover.succeeds(t))
	await(t, "the lease to expire", func() bool { return len(m.target.keys(t, 0)) == 2 })
	return m
}

func TestAbortAfterALeaseExpired(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(testing.TB, framework.Options) *framework.Cluster{"standalone": framework.Standalone, "split": framework.Split} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := expired(t, start(t, framework.Options{}))
			run := m.start(t, "run")
			run.Await(t, "the cutover has finished")
			m.target.compact(t, m.target.revision(t))
			require.Contains(t, m.start(t, "abort").succeeds(t), "migrate into a new cluster")
			m.recovered(t)
			run.fails(t, "migrate into a new cluster")
			await(t, "the lease to expire on the source", func() bool { return len(m.source.leases(t)) == 1 })

			m.start(t, "abort").succeeds(t)
			m.start(t, "cutover").fails(t, "migrate into a new cluster")
			m.recovered(t)
		})
	}
}

func TestAbortFindsAWriteBesideAnExpiry(t *testing.T) {
	t.Parallel()
	for name, write := range map[string]func(*testing.T, *side){
		"put":            func(t *testing.T, s *side) { t.Helper(); s.put(t, "plain", "new", 0) },
		"delete":         func(t *testing.T, s *side) { t.Helper(); s.deletePrefix(t, "leased") },
		"put and delete": func(t *testing.T, s *side) { t.Helper(); s.put(t, "new", "", 0); s.deletePrefix(t, "new") },
		"grant":          func(t *testing.T, s *side) { t.Helper(); s.grant(t, 3, 600) },
		"role":           func(t *testing.T, s *side) { t.Helper(); call(t, s, s.RoleAdd, &pb.AuthRoleAddRequest{Name: "r"}) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := expired(t, framework.Standalone(t, framework.Options{}))
			write(t, m.target)
			m.start(t, "abort").fails(t, "have changed since the cutover", "no fence was lifted")
			m.requireWritable(t, false, true)
		})
	}
}

func TestAbortFindsAWriteJustBeforeItFencesTheTarget(t *testing.T) {
	t.Parallel()
	m := expired(t, framework.Standalone(t, framework.Options{}))
	relayed := m.through(m.source.Endpoints()[0], relay(t, m.target, func(ctx context.Context, p passage) (err error) {
		if raisesFence(p) && p.response == nil {
			_, err = m.target.Put(ctx, &pb.PutRequest{Key: []byte("late")})
		}
		return err
	}))
	relayed.start(t, "abort").fails(t, "have changed since the cutover", "abort --force")
	m.start(t, "abort").fails(t, "have changed since the cutover", "abort --force")
	m.requireWritable(t, false, false)
}

// etcd itself would lift the fence.
func TestDisarmLeavesAFence(t *testing.T) {
	t.Parallel()
	m := prepared(t)
	disarm := func() *process {
		args := []string{"ctl", "--command-timeout=60s", "alarm", "dis", "--endpoints", m.source.Endpoints()[0]}
		return startProgram(t, "holdfast", args...)
	}
	alarm := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: 7, Alarm: pb.AlarmType_CORRUPT}
	call(t, m.source, m.source.Alarm, alarm)
	require.NotContains(t, disarm().succeeds(t), "fence")
	m.start(t, "cutover").succeeds(t)
	disarm().fails(t, "holdfast migrate abort")
	m.start(t, "abort", "--force").fails(t, "the target still accepts writes")
	m.requireWritable(t, false, true)
}
