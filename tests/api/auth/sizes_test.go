package auth

import (
	"crypto/rand"
	"io"
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/harness"
	"github.com/holdfastdb/holdfast/tests/internal/sim"
)

// A correct guess of a whole random value would shrink to almost nothing if the two shared a dictionary.
func TestSizesDoNotConfirmAGuess(t *testing.T) {
	sim.Parallel(t, func(t *testing.T) {
		const valueBytes = 30_000
		s := start(t, framework.StandaloneCluster, framework.Options{}, "--compress-values")
		await(t, "all members compress", func() bool {
			return len(s.logLines(t, "values are compressed")) >= len(s.members())
		})
		s.enable(t)
		leader, follower := s.roles(t)
		followerID := s.status(t, follower, s.login(t, "root")).GetHeader().GetMemberId()
		root := s.at(t, harness.MemberURL(s.Cluster, leader)).withToken(s.login(t, "root"))

		// sizes returns the leader's, after it has committed and sent everything.
		sizes := func() map[string]float64 {
			atFollower := s.at(t, harness.MemberURL(s.Cluster, follower)).withToken(s.login(t, "root"))
			try(atFollower.Range(bounded(t), &pb.RangeRequest{Key: []byte("none")})).ok(t)
			snapshot := try(root.Snapshot(bounded(t), &pb.SnapshotRequest{})).ok(t)
			var err error
			for err == nil {
				_, err = snapshot.Recv()
			}
			require.ErrorIs(t, err, io.EOF)
			return map[string]float64{
				"database": -harness.Metric(t, s.Cluster, leader, "holdfast_store_compression_saved_bytes"),
				"log":      harness.Metric(t, s.Cluster, leader, "etcd_disk_wal_write_bytes_total"),
				"link": harness.Metric(t, s.Cluster, leader,
					`etcd_network_peer_sent_bytes_total{To="`+strconv.FormatUint(followerID, 16)+`"}`),
			}
		}
		// saved stores a secret, and returns by how much less than its size a copy of it increases each of the sizes.
		saved := func(secretKey string, guesser client, guessKey string) map[string]float64 {
			secret := make([]byte, valueBytes)
			_, _ = rand.Read(secret) // never fails
			try(root.Put(bounded(t), &pb.PutRequest{Key: []byte(secretKey), Value: secret})).ok(t)
			before := sizes()
			try(guesser.Put(bounded(t), &pb.PutRequest{Key: []byte(guessKey), Value: secret})).ok(t)
			after := sizes()
			return map[string]float64{
				"database": before["database"] - after["database"],
				"log":      valueBytes - (after["log"] - before["log"]),
				"link":     valueBytes - (after["link"] - before["link"]),
			}
		}

		for place, bytes := range saved("/admin/1", root, "/admin/2") {
			assert.Greater(t, bytes, valueBytes/2.0, "the %s of a cluster with one user", place)
		}
		s.addUser(t, "tenant", readWrite("/b/"), write("/drop/"))
		tenant := s.as(t, "tenant")
		for secretKey, guessKey := range map[string]string{"/a/db": "/b/x", "/drop/db": "/drop/db"} {
			for place, bytes := range saved(secretKey, tenant, guessKey) {
				assert.LessOrEqual(t, bytes, 0.0, "the %s confirms a guess of %s", place, secretKey)
			}
		}
		assert.Greater(t, saved("/b/y1", tenant, "/b/y2")["database"], valueBytes/2.0, "values with the same readers")
	})
}
