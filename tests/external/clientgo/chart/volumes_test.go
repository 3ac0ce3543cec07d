package chart

import (
	"context"
	"os"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// volumePath returns the node's path of a claim's volume.
func volumePath(claim *corev1.PersistentVolumeClaim) string {
	return "/var/volumes/" + string(claim.UID)
}

// claimDir returns the host's path of a claim's volume.
func (r *release) claimDir(t *testing.T, name string) string {
	t.Helper()
	claim, err := r.Client.CoreV1().PersistentVolumeClaims(r.name).Get(r.ctx, name, metav1.GetOptions{})
	must(t, err)
	return r.node.Path(volumePath(claim))
}

// provisionVolumes creates a volume for each claim that has none. The controller manager binds them.
func (c *cluster) provisionVolumes(ctx context.Context) error {
	claims, err := c.Client.CoreV1().PersistentVolumeClaims("").List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	for _, claim := range claims.Items {
		if claim.Spec.VolumeName != "" {
			continue
		}
		if err := os.MkdirAll(c.node.Path(volumePath(&claim)), 0o755); err != nil {
			return err
		}
		_, err := c.Client.CoreV1().PersistentVolumes().Create(ctx, c.localVolume(&claim), metav1.CreateOptions{})
		if err != nil && !apierrors.IsAlreadyExists(err) {
			return err
		}
	}
	return nil
}

// localVolume returns a volume to which the kubelet applies fsGroup, as it does to a disk but not to a hostPath.
func (c *cluster) localVolume(claim *corev1.PersistentVolumeClaim) *corev1.PersistentVolume {
	onNode := corev1.NodeSelectorTerm{MatchExpressions: []corev1.NodeSelectorRequirement{
		{Key: corev1.LabelHostname, Operator: corev1.NodeSelectorOpIn, Values: []string{c.node.Name}},
	}}
	return &corev1.PersistentVolume{
		Name: "pvc-" + string(claim.UID),
		Spec: corev1.PersistentVolumeSpec{
			Capacity:    claim.Spec.Resources.Requests,
			AccessModes: claim.Spec.AccessModes,
			ClaimRef:    &corev1.ObjectReference{Namespace: claim.Namespace, Name: claim.Name, UID: claim.UID},
			NodeAffinity: &corev1.VolumeNodeAffinity{
				Required: &corev1.NodeSelector{NodeSelectorTerms: []corev1.NodeSelectorTerm{onNode}},
			},
			PersistentVolumeSource: corev1.PersistentVolumeSource{Local: &corev1.LocalVolumeSource{Path: volumePath(claim)}},
		},
	}
}
