package auth

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
)

// Holdfast's own calls have no user, and must keep working while auth is enabled.
func TestClusterOverTime(t *testing.T) {
	t.Parallel()
	eachSimulatedCluster(t, func(t *testing.T, run starter) {
		s := start(t, run, framework.Options{}, fmt.Sprint("--auth-token-ttl=", tokenTTL.Seconds()),
			"--auto-compaction-retention=1s", "--corrupt-check-time=500ms")
		s.enable(t)
		root := s.root(t)
		root.leaseWith(t, "/expiring", 2)
		overwritten := root.put(t, "/compacted").ok(t).GetHeader().GetRevision()
		root.put(t, "/compacted").ok(t)
		s.run(t,
			step{"health checks pass", healthChecksPass},
			step{"holdfast status needs a user", statusNeedsAUser},
			step{"a token slides and streams outlive it", tokenSlidesAndStreamsOutliveIt},
			step{"a lease expires", func(t *testing.T, s *system) {
				root := s.root(t)
				await(t, "the key to expire", func() bool { return root.get(t, "/expiring").ok(t).GetCount() == 0 })
			}},
			step{"history is compacted", func(t *testing.T, s *system) {
				root, request := s.root(t), &pb.RangeRequest{Key: []byte("/compacted"), Revision: overwritten}
				await(t, "a compaction", func() bool { return errors.Is(try(root.Range(bounded(t), request)).err, rpctypes.ErrGRPCCompacted) })
			}},
			step{"corruption raises an alarm", corruptionRaisesAnAlarm})
	})
}

func healthChecksPass(t *testing.T, s *system) {
	for _, name := range s.ownProcesses() {
		code, body := s.Get(t, harness.HTTPURL(s.Cluster, name)+"/health")
		require.Equal(t, http.StatusOK, code, "%s: %s", name, body)
	}
	for _, url := range s.Endpoints() {
		for _, path := range []string{"/health", "/health?serializable=true", "/livez", "/readyz"} {
			code, body := s.Get(t, url+path)
			require.Equal(t, http.StatusOK, code, "%s%s: %s", url, path, body)
		}
	}
}

func statusNeedsAUser(t *testing.T, s *system) {
	s.addUser(t, "operator")
	status := func(args ...string) (string, error) {
		args = append([]string{"status", "--endpoints", strings.Join(s.Endpoints(), ",")}, args...)
		return launch.CombinedOutput(bounded(t), framework.Program(t, "holdfast"), args...)
	}
	output, err := status("--user", "operator:"+passwordOf("operator"))
	require.NoError(t, err, output)
	for _, name := range s.members() {
		require.Contains(t, output, name)
	}
	output, err = status()
	require.Error(t, err)
	require.Contains(t, output, "auth is enabled: use --user")
	output, err = status("--user", "operator:wrong")
	require.Error(t, err)
	require.Contains(t, output, "authentication failed")
}

func (s *system) awaitAlarm(t *testing.T, c client, alarm pb.AlarmType) {
	t.Helper()
	await(t, "the alarm "+alarm.String(), func() bool {
		response, _ := c.Alarm(bounded(t), &pb.AlarmRequest{}) // fails during an election
		return slices.ContainsFunc(response.GetAlarms(), func(a *pb.AlarmMember) bool { return a.GetAlarm() == alarm })
	})
}

func corruptionRaisesAnAlarm(t *testing.T, s *system) {
	_, follower := s.roles(t)
	s.root(t).put(t, "/original").ok(t)
	revision, token := s.root(t).get(t, "/original").ok(t).GetHeader().GetRevision(), s.login(t, "root")
	await(t, "the follower to apply the put", func() bool { return s.status(t, follower, token).GetHeader().GetRevision() >= revision })
	s.Kill(t, follower, syscall.SIGTERM)
	s.Wait(t, follower)
	db := try(bbolt.Open(filepath.Join(s.Data, follower, "member", "snap", "db"), 0o600, nil)).ok(t)
	require.NoError(t, db.Update(func(tx *bbolt.Tx) error {
		keys := tx.Bucket([]byte("key"))
		key, value := keys.Cursor().Last()
		require.Contains(t, string(value), "/original")
		return keys.Put(bytes.Clone(key), bytes.Replace(value, []byte("/original"), []byte("/modified"), 1))
	}))
	require.NoError(t, db.Close())
	if s.split() { // the health check of a node cannot exclude the corruption
		s.Launch(t, follower)
	} else {
		s.Start(t, follower)
	}
	s.connect(t)
	s.awaitAlarm(t, s.root(t), pb.AlarmType_CORRUPT)
}

// A user without the right to raise alarms fills the database. Root must still be able to log in and recover.
func fullDatabaseRaisesAnAlarm(t *testing.T, s *system) {
	s.addUser(t, "filler", write("/fill/"))
	filler, count := s.as(t, "filler"), 0
	await(t, "the quota to be reached", func() bool {
		count++
		err := try(filler.Put(bounded(t), &pb.PutRequest{Key: fmt.Append(nil, "/fill/", count), Value: make([]byte, 512<<10)})).err
		if err != nil {
			require.ErrorIs(t, err, rpctypes.ErrGRPCNoSpace)
		}
		return err != nil
	})
	s.awaitAlarm(t, filler, pb.AlarmType_NOSPACE)
	try(s.root(t).DeleteRange(bounded(t), &pb.DeleteRangeRequest{Key: []byte("/fill/"), RangeEnd: endOf("/fill/")})).ok(t)
}
