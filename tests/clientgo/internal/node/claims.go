package node

import (
	"context"
	"fmt"
	"path/filepath"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// provision creates a PersistentVolume for each claim that has none. The controller manager binds them.
func (n *Node) provision(ctx context.Context) {
	for _, claim := range listAll(n.claims.List) {
		name := "pvc-" + string(claim.UID)
		if _, err := n.volumes.Get(name); err == nil {
			continue
		}
		_, err := n.Client.CoreV1().PersistentVolumes().Create(ctx, &corev1.PersistentVolume{
			ObjectMeta: metav1.ObjectMeta{Name: name},
			Spec: corev1.PersistentVolumeSpec{
				Capacity:    claim.Spec.Resources.Requests,
				AccessModes: claim.Spec.AccessModes,
				ClaimRef:    &corev1.ObjectReference{Namespace: claim.Namespace, Name: claim.Name, UID: claim.UID},
				PersistentVolumeSource: corev1.PersistentVolumeSource{
					HostPath: &corev1.HostPathVolumeSource{Path: filepath.Join(n.Dir, "volumes", name)},
				},
			},
		}, metav1.CreateOptions{})
		if err != nil && !apierrors.IsAlreadyExists(err) && ctx.Err() == nil {
			n.Log.Warn("cannot provision a volume", "claim", claim.Name, "error", err)
		}
	}
}

// ClaimDir returns the directory of a claim, which may not exist yet. It fails unless the claim is bound
// and not being deleted.
func (n *Node) ClaimDir(namespace, name string) (string, error) {
	claim, err := n.claims.PersistentVolumeClaims(namespace).Get(name)
	if err != nil {
		return "", err
	}
	if claim.Status.Phase != corev1.ClaimBound || claim.DeletionTimestamp != nil {
		return "", fmt.Errorf("the claim %s is not bound, or is being deleted", name)
	}
	volume, err := n.volumes.Get(claim.Spec.VolumeName)
	if err != nil {
		return "", err
	}
	return volume.Spec.HostPath.Path, nil
}
