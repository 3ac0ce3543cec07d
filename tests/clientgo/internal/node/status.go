package node

import (
	"context"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/retry"
)

// status is what the node reports about a pod.
type status struct {
	phase    corev1.PodPhase
	ready    bool
	restarts int32
	address  string
	message  string // why the pod does not start
}

// report changes the pod's status, also during its termination. Calls must not overlap.
func (w *worker) report(ctx context.Context, change func(*status)) {
	before := w.status
	if change(&w.status); w.status == before || w.isShutDown() {
		return
	}
	if w.status.ready && !before.ready {
		w.log.Info("ready")
	}
	err := retry.RetryOnConflict(retry.DefaultBackoff, func() error { return w.updateStatus(context.WithoutCancel(ctx)) })
	if err != nil && !apierrors.IsNotFound(err) {
		w.log.Warn("cannot update the status", "error", err)
	}
}

func (w *worker) updateStatus(ctx context.Context) error {
	pods := w.node.Client.CoreV1().Pods(w.pod.Namespace)
	pod, err := pods.Get(ctx, w.pod.Name, metav1.GetOptions{})
	if err != nil || pod.UID != w.pod.UID {
		return err
	}
	s, c := w.status, pod.Spec.Containers[0]
	ready := corev1.PodCondition{Type: corev1.PodReady, Status: corev1.ConditionFalse, LastTransitionTime: metav1.Now()}
	if s.ready {
		ready.Status = corev1.ConditionTrue
	}
	pod.Status.Phase, pod.Status.Message, pod.Status.PodIP = s.phase, s.message, s.address
	pod.Status.Conditions = []corev1.PodCondition{ready}
	pod.Status.ContainerStatuses = []corev1.ContainerStatus{{Name: c.Name, Image: c.Image, Ready: s.ready, RestartCount: s.restarts}}
	_, err = pods.UpdateStatus(ctx, pod, metav1.UpdateOptions{})
	return err
}

// confirmDeletion reports to the API server that the containers of a deleted pod are gone.
func (w *worker) confirmDeletion(ctx context.Context) {
	if w.isShutDown() {
		return
	}
	options := metav1.DeleteOptions{GracePeriodSeconds: new(int64), Preconditions: metav1.NewUIDPreconditions(string(w.pod.UID))}
	err := w.node.Client.CoreV1().Pods(w.pod.Namespace).Delete(ctx, w.pod.Name, options)
	if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) {
		w.log.Warn("cannot delete the pod", "error", err)
	}
}

func (w *worker) isShutDown() bool {
	select {
	case <-w.shutdown:
		return true
	default:
		return false
	}
}
