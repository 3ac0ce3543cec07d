package chart

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

const defaultBump = 1_000_000_000

var backupRevision = regexp.MustCompile(`(?m)^holdfast_backup_revision (\S+)$`)

// restoreBackup restores the release's own backup volume.
func restoreBackup(t *testing.T, r *release) {
	r.load.stop()
	r.await(t, func(context.Context) error {
		metrics := r.metrics(t, r.pods(t, "backup")[0].Status.PodIP+":9100")
		if match := backupRevision.FindStringSubmatch(metrics); match != nil {
			if revision, _ := strconv.ParseFloat(match[1], 64); int64(revision) >= r.lastRevision() {
				return nil
			}
		}
		return fmt.Errorf("the backup lacks revision %d: %s", r.lastRevision(), backupRevision.FindString(metrics))
	})
	r.restore(t, "restore.id=backup,restore.claimName=db-backup,restore.backup=backup")
}

// restoreSnapshot restores a file in another claim. The members' volumes have a later write, which must disappear.
func restoreSnapshot(t *testing.T, r *release) {
	r.load.stop()
	client := r.connect(t)
	defer client.Close()
	snapshot, err := client.Snapshot(r.ctx)
	must(t, err)
	defer snapshot.Close()
	content, err := io.ReadAll(snapshot)
	must(t, err)
	must(t, os.WriteFile(filepath.Join(r.createClaim(t, "snapshots"), "saved.db"), content, 0o644))
	_, err = client.Put(r.ctx, "later", "")
	must(t, err)

	r.restore(t, "restore.id=snapshot,restore.claimName=snapshots,restore.snapshot=saved.db")
	later, err := r.load.client.Get(r.ctx, "later")
	must(t, err)
	if later.Count > 0 {
		t.Error("a write after the snapshot exists")
	}
}

// lastRevision returns the revision of the last acknowledged write of a stopped workload.
func (r *release) lastRevision() int64 {
	return slices.Max(slices.Collect(maps.Values(r.load.acknowledged)))
}

// createClaim returns the directory of a new claim.
func (r *release) createClaim(t *testing.T, name string) (dir string) {
	t.Helper()
	_, err := r.Client.CoreV1().PersistentVolumeClaims(r.name).Create(r.ctx, &corev1.PersistentVolumeClaim{
		Name: name,
		Spec: corev1.PersistentVolumeClaimSpec{
			AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
			Resources:   corev1.VolumeResourceRequirements{Requests: corev1.ResourceList{"storage": resource.MustParse("1Gi")}},
		},
	}, metav1.CreateOptions{})
	must(t, err)
	dir = r.claimDir(t, name)
	must(t, os.MkdirAll(dir, 0o755))
	return dir
}

// setFinalizers replaces the finalizers of the members' StatefulSet with a JSON value.
func (r *release) setFinalizers(t *testing.T, finalizers string) {
	t.Helper()
	patch := []byte(`{"metadata": {"finalizers": ` + finalizers + `}}`)
	_, err := r.Client.AppsV1().StatefulSets(r.name).Patch(r.ctx, "db-"+r.members, types.MergePatchType, patch, metav1.PatchOptions{})
	must(t, err)
}

// restore runs the manual's commands, checks the revision bump and starts the workload again.
func (r *release) restore(t *testing.T, source string) {
	t.Helper()
	old, values := r.lastRevision(), filepath.Join(r.dir, r.name+"-values.yaml")
	must(t, os.WriteFile(values, []byte(r.helm(t, "get", "values", "db", "--output", "yaml")), 0o600))
	install := []string{"install", "db", chartDir, "--values", values, "--set", source}
	r.setFinalizers(t, `["example.com/hold"]`) // as a deletion in the foreground does while pods are left
	r.helm(t, "uninstall", "db")
	if _, err := r.tryHelm(install...); err == nil || !strings.Contains(err.Error(), "is still being deleted") {
		t.Fatalf("an installation over a StatefulSet that is being deleted has the error %v", err)
	}
	r.setFinalizers(t, "null")
	r.await(t, func(ctx context.Context) error {
		left, err := r.Client.CoreV1().Pods(r.name).List(ctx, metav1.ListOptions{LabelSelector: "app.kubernetes.io/instance=db,!job-name"})
		if err == nil && len(left.Items) > 0 {
			err = fmt.Errorf("%s still exists", left.Items[0].Name)
		}
		return err
	})
	r.helm(t, install...)
	r.awaitRollout(t)

	r.load.start(r.ctx, r.connect(t))
	current, err := r.load.client.Get(r.ctx, "any")
	must(t, err)
	if current.Header.Revision < old+defaultBump {
		t.Errorf("the revision is %d, and was %d", current.Header.Revision, old)
	}
	if _, err := r.load.client.Get(r.ctx, "any", clientv3.WithRev(old)); !errors.Is(err, rpctypes.ErrCompacted) {
		t.Errorf("a read at the old revision has the error %v, so clients would not list again", err)
	}
}
