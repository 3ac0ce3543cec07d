package chart

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

func scaleTo(voters int) func(*testing.T, *release) {
	return func(t *testing.T, r *release) {
		r.helm(t, upgrade(fmt.Sprint("members.replicas=", voters), "--wait")...)
		r.voters = voters
	}
}

// deleteVolume replaces the first member as the manual says. That one would be the first to bootstrap.
func deleteVolume(t *testing.T, r *release) {
	pod := r.memberPod(0)
	oldID := r.awaitMembers(t)[pod]
	r.deleteClaimAndPod(t, pod)
	r.awaitRollout(t)
	if r.awaitMembers(t)[pod] == oldID {
		t.Errorf("%s votes under its old ID", pod)
	}
}

func (r *release) deleteClaimAndPod(t *testing.T, pod string) {
	t.Helper()
	must(t, r.Client.CoreV1().PersistentVolumeClaims(r.name).Delete(r.ctx, "data-"+pod, metav1.DeleteOptions{}))
	must(t, r.Client.CoreV1().Pods(r.name).Delete(r.ctx, pod, metav1.DeleteOptions{}))
	r.awaitReadyMembers(t, r.voters-1)
}

func (r *release) awaitReadyMembers(t *testing.T, want int) {
	t.Helper()
	r.await(t, func(context.Context) error {
		if ready := int(r.memberSet(t).Status.ReadyReplicas); ready != want {
			return fmt.Errorf("%d members are ready, want %d", ready, want)
		}
		return nil
	})
}

func rollingUpgrade(t *testing.T, r *release) {
	before := r.pods(t, r.members)
	r.helm(t, upgrade("env.ETCD_LOG_LEVEL=info", "--wait")...)
	if old := survivors(before, r.pods(t, r.members)); len(old) > 0 {
		t.Errorf("the upgrade has not restarted %v", old)
	}
	r.checkRemountedVolume(t)
}

// checkRemountedVolume checks that the members accept the mode that fsGroup gives an existing data directory.
func (r *release) checkRemountedVolume(t *testing.T) {
	t.Helper()
	info, err := os.Stat(r.claimDir(t, "data-"+r.memberPod(0)) + "/holdfast")
	must(t, err)
	if info.Mode().Perm() != 0o770 {
		t.Errorf("the kubelet has not applied fsGroup: the mode is %v", info.Mode())
	}
	if strings.Contains(r.logs(t), "chmod 700") {
		t.Error("a member warns about the mode of its data directory")
	}
}

// upgradeWithMemberDown keeps a member down with a claim that cannot finish its deletion. A rolling
// update would then stop a second member.
func upgradeWithMemberDown(t *testing.T, r *release) {
	down := r.memberPod(0)
	setFinalizers := func(list string) {
		_, err := r.Client.CoreV1().PersistentVolumeClaims(r.name).Patch(r.ctx, "data-"+down, types.MergePatchType,
			[]byte(`{"metadata": {"finalizers": `+list+`}}`), metav1.PatchOptions{})
		must(t, err)
	}
	before := r.pods(t, r.members)
	setFinalizers(`["holdfast.dev/test"]`)
	r.deleteClaimAndPod(t, down)
	if notes := r.helm(t, upgrade("members.podAnnotations.step=down")...); !strings.Contains(notes, "does NOT restart") {
		t.Errorf("the notes have no warning:\n%s", notes)
	}
	setFinalizers("null")
	r.awaitReadyMembers(t, r.voters)
	if old := survivors(before, r.pods(t, r.members)); len(old) != r.voters-1 {
		t.Errorf("only %v were not restarted", old)
	}
	r.helm(t, upgrade("members.podAnnotations.step=down", "--wait")...) // rolls the others
}

func rejectedChanges(t *testing.T, r *release) {
	generation := r.memberSet(t).Generation
	otherShape := map[string]string{"split": "standalone", "standalone": "split"}[r.name]
	for values, reason := range map[string]string{
		"shape=" + otherShape:        "shape and prefixNames cannot change",
		"members.clusterToken=other": "members.clusterToken and restore.id cannot change",
	} {
		if _, err := r.tryHelm(upgrade(values)...); err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("%s: got the error %v, want %q", values, err, reason)
		}
	}
	if r.memberSet(t).Generation != generation {
		t.Error("a rejected upgrade has changed the members")
	}
}
