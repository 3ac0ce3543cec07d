package auth

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
)

// auditLines returns the lines of all logs in dir as "user method keys revision outcome", and their text.
func auditLines(t require.TestingT, dir string) (lines []string, all string) {
	files, err := filepath.Glob(filepath.Join(dir, "*.log"))
	require.NoError(t, err)
	for _, file := range files {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		all += string(text)
	}
	for text := range strings.Lines(all) {
		var line struct {
			Time                          time.Time
			User, Client, Method, Outcome string
			Keys                          []struct{ Op, Key string }
			Revision                      int64
		}
		require.NoError(t, json.Unmarshal([]byte(text), &line))
		require.WithinDuration(t, time.Now(), line.Time, time.Hour)
		if line.Method != "LeaseExpire" {
			require.Regexp(t, `^127\.0\.0\.1:\d+$`, line.Client)
		}
		if len(line.Keys) == 0 {
			line.Revision = 0
		}
		lines = append(lines, fmt.Sprintf("%s %s %v %d %s", line.User, line.Method, line.Keys, line.Revision, line.Outcome))
	}
	return lines, all
}

func TestAuditLog(t *testing.T) {
	t.Parallel()
	eachSimulatedCluster(t, func(t *testing.T, run starter) {
		t.Helper()
		dir, extra := t.TempDir(), map[string][]string{}
		for _, name := range []string{"s1", "s2", "s3", "n1", "n2", "n3", "proxy1", "proxy2"} {
			extra[name] = []string{"--audit-log", filepath.Join(dir, name+".log")}
		}
		s := start(t, run, framework.Options{Extra: extra})
		s.addUser(t, "alice", write("/a/"))
		s.addUser(t, "admin")
		try(s.first.UserGrantRole(bounded(t), &pb.AuthUserGrantRoleRequest{User: "admin", Role: "root"})).ok(t)
		s.enable(t)
		alice := s.as(t, "alice")
		awaitLines := func(want ...string) (lines []string, text string) {
			t.Helper()
			require.EventuallyWithT(t, func(ct *assert.CollectT) {
				lines, text = auditLines(ct, dir)
				require.Subset(ct, lines, want)
			}, timeout, poll)
			return lines, text
		}

		try(alice.Put(bounded(t), &pb.PutRequest{Key: []byte("/a/k"), Value: []byte("secret-value")})).ok(t)
		alice.put(t, "/b/k").fails(t, rpctypes.ErrGRPCPermissionDenied)
		alice.get(t, "/a/k").fails(t, rpctypes.ErrGRPCPermissionDenied)
		s.first.get(t, "/a/k").fails(t, rpctypes.ErrGRPCUserEmpty)
		s.root(t).get(t, "/permitted").ok(t)
		watch := try(alice.Watch(bounded(t))).ok(t)
		require.NoError(t, watch.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("/b/w")}}}))
		require.True(t, try(watch.Recv()).ok(t).GetCanceled())
		try(s.first.Authenticate(bounded(t), &pb.AuthenticateRequest{Name: "alice", Password: passwordPrefix + "wrong"})).fails(t, rpctypes.ErrGRPCAuthFailed)
		try(s.as(t, "admin").UserDelete(bounded(t), &pb.AuthUserDeleteRequest{Name: "admin"})).ok(t)
		s.at(t, harness.MemberURL(s.Cluster, s.members()[1])).withToken(s.login(t, "root")).put(t, "/member").ok(t)

		request := try(http.NewRequestWithContext(bounded(t), http.MethodPost, s.Endpoints()[0]+"/v3/kv/put", strings.NewReader(`{"key":"L2EvanNvbg=="}`))).ok(t)
		request.Header.Set("Authorization", s.login(t, "alice"))
		response, err := http.DefaultClient.Do(request)
		require.NoError(t, err)
		require.NoError(t, response.Body.Close())
		snapshot := try(s.root(t).Snapshot(bounded(t), &pb.SnapshotRequest{})).ok(t)
		for err == nil {
			_, err = snapshot.Recv()
		}
		require.ErrorIs(t, err, io.EOF)
		alice.leaseWith(t, "/a/leased", 5)

		once := []string{
			"alice Put [{put /a/k}] 2 ok", "alice Put [{put /b/k}] 0 refused", "alice Range [{get /a/k}] 0 refused", " Range [{get /a/k}] 0 refused",
			"alice Watch [{watch /b/w}] 0 refused", " Authenticate [] 0 refused", "admin UserDelete [] 0 ok", "root Put [{put /member}] 3 ok",
			"alice Put [{put /a/json}] 4 ok", "root Snapshot [] 0 ok", " AuthEnable [] 0 ok", " LeaseExpire [{delete /a/leased}] 6 ok",
		}
		lines, text := awaitLines(once...)
		for _, want := range once {
			require.NotContains(t, lines[slices.Index(lines, want)+1:], want, "logged twice")
		}
		for _, secret := range append([]string{"secret-value", passwordPrefix, "/permitted"}, s.tokens...) {
			require.NotContains(t, text, secret)
		}

		// Without a quorum, the client cannot learn what became of a write.
		for _, name := range s.members()[:2] {
			s.Kill(t, name, syscall.SIGKILL)
			s.Wait(t, name)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		_, err = alice.Put(ctx, &pb.PutRequest{Key: []byte("/a/lost")})
		require.Error(t, err)
		awaitLines("alice Put [{put /a/lost}] 0 unknown")
	})
}
