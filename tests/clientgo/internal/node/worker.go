package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"path/filepath"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// A kubelet restarts a container at once the first time, and then after a delay that doubles.
const (
	firstRestartDelay = 10 * time.Second
	restartDelayMax   = 5 * time.Minute
)

// worker runs one pod. The context of its methods ends when the pod is deleted or the node shuts down.
type worker struct {
	node     *Node
	pod      *corev1.Pod
	log      *slog.Logger
	shutdown <-chan struct{} // closed when the node shuts down

	address netip.Addr
	dir     string
	volumes map[string]string // directories by volume name
	status  status
}

func newWorker(n *Node, pod *corev1.Pod) *worker {
	return &worker{
		node: n, pod: pod, log: n.Log.With("pod", pod.Namespace+"/"+pod.Name), address: n.network.allocate(),
		dir: filepath.Join(n.Dir, "pods", string(pod.UID)), volumes: map[string]string{},
		status: status{phase: corev1.PodPending},
	}
}

func (w *worker) run(ctx context.Context) {
	if w.retry(ctx, func() error { return w.bind(ctx) }) {
		phase := corev1.PodFailed
		if w.retry(ctx, w.prepareVolumes) && w.runContainers(ctx) {
			phase = corev1.PodSucceeded
		}
		w.report(ctx, func(s *status) { s.phase, s.ready = phase, false })
	}
	<-ctx.Done()
	w.confirmDeletion(context.WithoutCancel(ctx))
}

// retry repeats an action until it succeeds, and returns false if ctx ends first.
func (w *worker) retry(ctx context.Context, action func() error) bool {
	for ctx.Err() == nil {
		err := action()
		if err == nil {
			return true
		}
		w.report(ctx, func(s *status) { s.message = err.Error() })
		pause(ctx, syncInterval)
	}
	return false
}

// bind assigns the pod to the node once its claims are usable.
func (w *worker) bind(ctx context.Context) error {
	if len(w.pod.Spec.Containers) > 1 {
		return fmt.Errorf("several containers: %w", errors.ErrUnsupported)
	}
	for _, v := range w.pod.Spec.Volumes {
		if claim := v.PersistentVolumeClaim; claim != nil {
			if _, err := w.node.ClaimDir(w.pod.Namespace, claim.ClaimName); err != nil {
				return err
			}
		}
	}
	return w.node.Client.CoreV1().Pods(w.pod.Namespace).Bind(ctx, &corev1.Binding{
		ObjectMeta: metav1.ObjectMeta{Name: w.pod.Name, UID: w.pod.UID},
		Target:     corev1.ObjectReference{Kind: "Node", Name: nodeName},
	}, metav1.CreateOptions{})
}

// runContainers runs the init containers and then the main one, and reports whether all succeeded.
func (w *worker) runContainers(ctx context.Context) bool {
	w.report(ctx, func(s *status) { s.address, s.message = w.address.String(), "" })
	for _, c := range w.pod.Spec.InitContainers {
		if !w.supervise(ctx, c, false) {
			return false
		}
	}
	return w.supervise(ctx, w.pod.Spec.Containers[0], true)
}

// supervise runs a container as often as the restart policy says, and reports whether it succeeded.
func (w *worker) supervise(ctx context.Context, c corev1.Container, main bool) bool {
	policy := w.pod.Spec.RestartPolicy
	for delay := time.Duration(0); pause(ctx, delay); delay = min(max(2*delay, firstRestartDelay), restartDelayMax) {
		succeeded := w.runContainer(ctx, c, main)
		if ctx.Err() != nil || policy == corev1.RestartPolicyNever || succeeded && (!main || policy != corev1.RestartPolicyAlways) {
			return succeeded
		}
		w.report(ctx, func(s *status) { s.restarts++ })
	}
	return false
}
