package chart

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"
)

func (r *release) memberPod(ordinal int) string {
	return fmt.Sprintf("%s%s-%d", r.prefix, r.members, ordinal)
}

// pods returns the pods with a label "app".
func (r *release) pods(t *testing.T, app string) []corev1.Pod {
	t.Helper()
	list, err := r.Client.CoreV1().Pods(r.name).List(r.ctx, metav1.ListOptions{LabelSelector: "app=" + app})
	must(t, err)
	return list.Items
}

func (r *release) memberSet(t *testing.T) *appsv1.StatefulSet {
	t.Helper()
	set, err := r.Client.AppsV1().StatefulSets(r.name).Get(r.ctx, r.prefix+r.members, metav1.GetOptions{})
	must(t, err)
	return set
}

// survivors returns the names of the pods that are in both lists.
func survivors(before, after []corev1.Pod) []string {
	var names []string
	for _, pod := range before {
		if slices.ContainsFunc(after, func(p corev1.Pod) bool { return p.UID == pod.UID }) {
			names = append(names, pod.Name)
		}
	}
	return names
}

func isReady(pod *corev1.Pod) bool {
	return pod.DeletionTimestamp == nil && len(pod.Status.ContainerStatuses) > 0 && pod.Status.ContainerStatuses[0].Ready
}

// awaitRollout waits until all workloads have only ready pods of their current templates.
func (r *release) awaitRollout(t *testing.T) {
	t.Helper()
	r.await(t, func(ctx context.Context) error {
		return errors.Join(r.setsRolledOut(ctx), r.deploymentsRolledOut(ctx), r.podsReady(ctx))
	})
}

func (r *release) setsRolledOut(ctx context.Context) error {
	list, err := r.Client.AppsV1().StatefulSets(r.name).List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	for _, set := range list.Items {
		s, want := set.Status, *set.Spec.Replicas
		if s.ObservedGeneration != set.Generation || s.Replicas != want || s.UpdatedReplicas != want || s.ReadyReplicas != want {
			return fmt.Errorf("%s has the status %+v", set.Name, s)
		}
	}
	return nil
}

func (r *release) deploymentsRolledOut(ctx context.Context) error {
	list, err := r.Client.AppsV1().Deployments(r.name).List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	for _, d := range list.Items {
		s, want := d.Status, *d.Spec.Replicas
		if s.ObservedGeneration != d.Generation || s.Replicas != want || s.UpdatedReplicas != want || s.ReadyReplicas != want {
			return fmt.Errorf("%s has the status %+v", d.Name, s)
		}
	}
	return nil
}

func (r *release) podsReady(ctx context.Context) error {
	list, err := r.Client.CoreV1().Pods(r.name).List(ctx, metav1.ListOptions{LabelSelector: "!job-name"})
	if err != nil {
		return err
	}
	for _, pod := range list.Items {
		if !isReady(&pod) {
			return fmt.Errorf("%s is not ready: %s %s", pod.Name, pod.Status.Phase, pod.Status.Message)
		}
	}
	return nil
}

// watchReadyMembers returns a function that returns each number of ready members between the two calls.
func (r *release) watchReadyMembers(t *testing.T) func() []int {
	t.Helper()
	pods, options := r.Client.CoreV1().Pods(r.name), metav1.ListOptions{LabelSelector: "app=" + r.members}
	list, err := pods.List(r.ctx, options)
	must(t, err)
	options.ResourceVersion = list.ResourceVersion
	watcher, err := pods.Watch(r.ctx, options)
	must(t, err)
	t.Cleanup(watcher.Stop)
	counts := make(chan []int, 1)
	go func() { counts <- countReady(list.Items, watcher.ResultChan()) }()
	return func() []int {
		if len(counts) > 0 {
			t.Error("the watch of the members has ended early")
		}
		watcher.Stop()
		return <-counts
	}
}

func countReady(initial []corev1.Pod, events <-chan watch.Event) []int {
	ready := map[types.UID]bool{}
	update := func(pod *corev1.Pod) {
		if delete(ready, pod.UID); isReady(pod) {
			ready[pod.UID] = true
		}
	}
	for _, pod := range initial {
		update(&pod)
	}
	counts := []int{len(ready)}
	for event := range events {
		if pod, ok := event.Object.(*corev1.Pod); ok {
			update(pod)
			counts = append(counts, len(ready))
		}
	}
	return counts
}

// mostDown returns how many members were down at once on the way to a number of voters. It counts
// neither those that have yet to join nor those that leave.
func mostDown(readyCounts []int, voters int) int {
	var peak, most int
	for _, ready := range readyCounts {
		peak = max(peak, ready)
		most = max(most, min(peak, voters)-ready)
	}
	return most
}
