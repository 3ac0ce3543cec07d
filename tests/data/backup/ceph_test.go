//go:build ceph

package backup

import (
	"crypto/rand"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/holdfastdb/holdfast/tests/internal/framework"
	"github.com/holdfastdb/holdfast/tests/internal/launch"
)

var cephImage = flag.String("ceph", "", "The Docker image with Ceph, which `make test-s3` builds.")

// permissions holds the actions that the manual lists for each purpose.
type permissions struct{ read, findRegion, write, retention, cleanUp []string }

func manualPermissions(t *testing.T) permissions {
	t.Helper()
	page := strings.Join(strings.Fields(string(ok(os.ReadFile("../../../docs/backup.md"))(t))), " ")
	match := regexp.MustCompile("Every command needs (.+?), and (.+?) without a region. `run` also needs (.+?), " +
		"and (.+?) unless `--retention` is 0.+? With (.+?), it discards").FindStringSubmatch(page)
	require.NotNil(t, match, "docs/backup.md no longer lists the permissions in this form")
	actions := func(i int) []string { return regexp.MustCompile(`s3:\w+`).FindAllString(match[i], -1) }
	return permissions{actions(1), actions(2), actions(3), actions(4), actions(5)}
}

// startCeph returns a client for the owner of the buckets. The backup's user has no permissions yet.
func startCeph(t *testing.T) *minio.Core {
	t.Helper()
	script := string(ok(os.ReadFile("testdata/ceph.sh"))(t))
	id := strings.TrimSpace(string(ok(exec.Command("docker", "create", "--init", "--publish=127.0.0.1::7480",
		*cephImage, "sh", "-c", script, "ceph.sh", secretKey, "owner", accessKey).Output())(t)))
	t.Cleanup(func() { _ = exec.Command("docker", "rm", "--force", id).Run() })
	ok(exec.Command("docker", "start", id).Output())(t)
	launch.Start(t, exec.Command("docker", "logs", "--follow", id), timeout) // a failed test shows them
	address := strings.TrimSpace(string(ok(exec.Command("docker", "port", id, "7480").Output())(t)))
	owner := ok(minio.NewCore(address, &minio.Options{Creds: credentials.NewStaticV4("owner", secretKey, "")}))(t)
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		_, err := owner.ListBuckets(t.Context())
		require.NoError(c, err)
	}, 2*timeout, time.Second)
	return owner
}

// cephBucket is a bucket in which the backup uses the prefix prod/a.
type cephBucket struct {
	owner     *minio.Core
	name, url string
}

func newCephBucket(t *testing.T, owner *minio.Core, actions ...[]string) cephBucket {
	t.Helper()
	name := strings.ToLower(rand.Text())
	require.NoError(t, owner.MakeBucket(bounded(t), name, minio.MakeBucketOptions{}))
	b := cephBucket{owner, name, fmt.Sprintf("s3://%s/prod/a?endpoint=%s&region=us-east-1", name, owner.EndpointURL())}
	b.allow(t, actions...)
	return b
}

// allow replaces the permissions of the backup's user, and limits them to the prefix.
func (b cephBucket) allow(t *testing.T, actions ...[]string) {
	t.Helper()
	type object = map[string]any
	user, bucket := object{"AWS": "arn:aws:iam:::user/" + accessKey}, "arn:aws:s3:::"+b.name
	allowed := slices.Concat(actions...)
	var statements []object
	if get := "s3:GetObject"; !slices.Contains(allowed, get) { // Ceph would let the user read what it has written
		statements = []object{{"Effect": "Deny", "Principal": user, "Action": get, "Resource": bucket + "/*"}}
	}
	for _, action := range allowed {
		statement := object{"Effect": "Allow", "Principal": user, "Action": action, "Resource": bucket}
		switch action {
		case "s3:ListBucket":
			statement["Condition"] = object{"StringLike": object{"s3:prefix": "prod/a/*"}}
		case "s3:GetBucketLocation", "s3:ListBucketMultipartUploads": // they have no prefix
		default:
			statement["Resource"] = bucket + "/prod/a/*"
		}
		statements = append(statements, statement)
	}
	policy := ok(json.Marshal(object{"Version": "2012-10-17", "Statement": statements}))(t)
	require.NoError(t, b.owner.SetBucketPolicy(bounded(t), b.name, string(policy)))
}

// stopWithoutErrors is like stop, and checks that no request was refused.
func (b *instance) stopWithoutErrors(t *testing.T) {
	t.Helper()
	b.catchUp(t)
	require.Zero(t, b.metric("errors_total"))
	b.stop(t)
	require.NotRegexp(t, `(?i)error|denied`, b.Output())
}

func TestCeph(t *testing.T) {
	owner, may := startCeph(t), manualPermissions(t)
	for name, test := range map[string]func(*testing.T, *minio.Core, permissions){
		"restore": cephRestore, "retention": cephRetention, "takeover": cephTakeover,
		"uploads": cephUploads, "versions": cephVersions, "region": cephRegion, "denials": cephDenials,
	} {
		t.Run(name, func(t *testing.T) { test(t, owner, may) })
	}
}

func cephRestore(t *testing.T, owner *minio.Core, may permissions) {
	c, bucket := framework.Standalone(t, framework.Options{}), newCephBucket(t, owner, may.read, may.write)
	client, value := c.Client(t), make([]byte, 1<<20)
	for i := range 17 { // enough for a snapshot in two parts
		ok(rand.Read(value))(t)
		put(t, client, fmt.Sprint(i), string(value))
	}
	backup := startBackup(t, c, bucket.url, "--retention=0")
	backup.catchUp(t)
	put(t, client, "key", "earlier")
	earlier := liveState(t, client)
	put(t, client, "key", "later")
	backup.stopWithoutErrors(t)

	bucket.allow(t, may.read)
	succeeds(t, "verify", "--from", bucket.url, endpoints(c))
	require.Equal(t, earlier, fileState(t, restore(t, bucket.url, atRevision(earlier.Revision))))
	restored := framework.Standalone(t, restoredBy("holdfast", restore(t, bucket.url)))
	require.Equal(t, liveState(t, client), liveState(t, restored.Client(t)))
}

func cephRetention(t *testing.T, owner *minio.Core, may permissions) {
	c := framework.Standalone(t, framework.Options{})
	client, bucket := c.Client(t), newCephBucket(t, owner, may.read, may.write, may.retention)
	backup := startBackup(t, c, bucket.url, "--snapshot-interval=200ms", "--retention=1s")
	backup.catchUp(t)
	states := map[int64]state{}
	backup.await(t, "it deleted the first snapshots", func() bool {
		states[put(t, client, "key", fmt.Sprint(len(states)))] = liveState(t, client)
		return strings.Count(backup.Output(), "deleted expired objects") >= 3 && list(t, bucket.url)[0].First > 1
	})
	backup.stopWithoutErrors(t)
	kept := list(t, bucket.url)
	require.Len(t, kept, 1)
	for _, revision := range []int64{kept[0].First, kept[0].Last} {
		require.Equal(t, states[revision], fileState(t, restore(t, bucket.url, atRevision(revision))))
	}
	succeeds(t, "verify", "--from", bucket.url, endpoints(c))
}

func cephTakeover(t *testing.T, owner *minio.Core, may permissions) {
	checkTakeover(t, newCephBucket(t, owner, may.read, may.write, may.retention).url)
}

func cephUploads(t *testing.T, owner *minio.Core, may permissions) {
	c := framework.Standalone(t, framework.Options{})
	bucket := newCephBucket(t, owner, may.read, may.write, may.retention, may.cleanUp)
	const crashed, foreign = "prod/a/snapshots/crashed", "prod/b/snapshots/running"
	for _, key := range []string{crashed, foreign} {
		ok(owner.NewMultipartUpload(bounded(t), bucket.name, key, minio.PutObjectOptions{}))(t)
	}
	backup := startBackup(t, c, bucket.url)
	backup.await(t, "it discarded only its own upload", func() bool {
		left := ok(owner.ListMultipartUploads(bounded(t), bucket.name, "", "", "", "", 10))(t).Uploads
		return len(left) == 1 && left[0].Key == foreign
	})
	backup.stopWithoutErrors(t)
	require.NotContains(t, backup.Output(), "s3:AbortMultipartUpload")
}

// Ceph 16 ignores If-None-Match in a versioned bucket, so the backup must refuse it.
func cephVersions(t *testing.T, owner *minio.Core, may permissions) {
	c := framework.Standalone(t, framework.Options{})
	bucket := newCephBucket(t, owner, may.read, may.write, may.retention)
	require.NoError(t, owner.EnableVersioning(bounded(t), bucket.name))
	require.Contains(t, fails(t, "run", "--to", bucket.url, endpoints(c)), "ignores If-None-Match")
}

func cephRegion(t *testing.T, owner *minio.Core, may permissions) {
	c := framework.Standalone(t, framework.Options{})
	bucket := newCephBucket(t, owner, may.read, may.findRegion, may.write, may.retention)
	url := strings.TrimSuffix(bucket.url, "&region=us-east-1")
	startBackup(t, c, url).stopWithoutErrors(t)
	succeeds(t, "verify", "--from", url, endpoints(c))
}

// cephDenials is the control: Ceph enforces the policy, and the backup needs each permission.
func cephDenials(t *testing.T, owner *minio.Core, may permissions) {
	c, needed := framework.Standalone(t, framework.Options{}), slices.Concat(may.read, may.write)
	for i, missing := range needed {
		bucket := newCephBucket(t, owner, needed[:i], needed[i+1:])
		require.Contains(t, fails(t, "run", "--to", bucket.url, endpoints(c)), missing+" was denied")
	}
	bucket := newCephBucket(t, owner, needed)
	otherPrefix := strings.Replace(bucket.url, "prod/a", "prod/b", 1)
	require.Contains(t, fails(t, "run", "--to", otherPrefix, endpoints(c)), " was denied")
	require.Contains(t, fails(t, "list", "--from", otherPrefix), "s3:ListBucket was denied")

	backup := startBackup(t, c, bucket.url, "--snapshot-interval=200ms", "--retention=1s")
	backup.awaitLog(t, may.retention[0]+" was denied")
	require.NotContains(t, backup.Output(), "deleted expired objects")
}
