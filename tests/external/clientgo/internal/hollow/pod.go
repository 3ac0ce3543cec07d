package hollow

import (
	"context"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfastdb/holdfast/tests/external/clientgo/internal/fake"
)

// stage is a step in the life of a pod. Each is one update of its status.
type stage int

const (
	creating stage = iota
	started
	ready
	terminated
)

// advance takes a pod to its next stage, if it has one.
func (k Kubelets) advance(ctx context.Context, pod *corev1.Pod, node *corev1.Node) error {
	pods, deleted := k.Client.CoreV1().Pods(pod.Namespace), pod.DeletionTimestamp != nil
	var next stage
	switch status := pod.Status; {
	case status.Phase == corev1.PodSucceeded && deleted:
		return pods.Delete(ctx, pod.Name, metav1.DeleteOptions{GracePeriodSeconds: new(int64), Preconditions: metav1.NewUIDPreconditions(string(pod.UID))})
	case status.Phase == corev1.PodSucceeded:
		return nil
	case deleted:
		next = terminated
	case status.StartTime == nil:
		next = creating
	case status.Phase == corev1.PodPending:
		next = started
	case !status.ContainerStatuses[0].Ready:
		next = ready
	case pod.Spec.RestartPolicy != corev1.RestartPolicyAlways:
		next = terminated
	default:
		return nil
	}
	k.setStatus(pod, node, next)
	if _, err := pods.UpdateStatus(ctx, pod, metav1.UpdateOptions{}); err != nil {
		return err
	}
	return k.report(ctx, pod, next)
}

func (k Kubelets) setStatus(pod *corev1.Pod, node *corev1.Node, at stage) {
	status, host := &pod.Status, node.Status.Addresses[0].Address
	if status.StartTime == nil {
		status.StartTime = new(metav1.Now())
	}
	status.Phase = [...]corev1.PodPhase{corev1.PodPending, corev1.PodRunning, corev1.PodRunning, corev1.PodSucceeded}[at]
	status.ObservedGeneration, status.HostIP, status.HostIPs = pod.Generation, host, []corev1.HostIP{{IP: host}}
	if at == started {
		status.PodIP = strings.TrimSuffix(node.Spec.PodCIDR, "0/24") + fmt.Sprint(fake.New(k.Seed, pod.UID).Between(2, 254))
		status.PodIPs = []corev1.PodIP{{IP: status.PodIP}}
	}
	setCondition(pod, corev1.PodReadyToStartContainers, at == started || at == ready)
	setCondition(pod, corev1.PodInitialized, at != creating || len(pod.Spec.InitContainers) == 0)
	setCondition(pod, corev1.PodReady, at == ready)
	setCondition(pod, corev1.ContainersReady, at == ready)
	status.InitContainerStatuses, status.ContainerStatuses = nil, nil
	initAt := terminated
	if at == creating {
		initAt = creating
	}
	for _, c := range pod.Spec.InitContainers {
		status.InitContainerStatuses = append(status.InitContainerStatuses, k.containerStatus(pod, c, initAt, *status.StartTime))
	}
	for _, c := range pod.Spec.Containers {
		status.ContainerStatuses = append(status.ContainerStatuses, k.containerStatus(pod, c, at, metav1.Now()))
	}
}

func setCondition(pod *corev1.Pod, kind corev1.PodConditionType, holds bool) {
	c := corev1.PodCondition{Type: kind, Status: corev1.ConditionTrue, ObservedGeneration: pod.Generation, LastTransitionTime: metav1.Now()}
	if !holds {
		c.Status, c.Reason = corev1.ConditionFalse, "ContainersNotReady"
		c.Message = "containers with unready status: [" + pod.Spec.Containers[0].Name + "]"
	}
	switch i := slices.IndexFunc(pod.Status.Conditions, func(old corev1.PodCondition) bool { return old.Type == kind }); {
	case i < 0:
		pod.Status.Conditions = append(pod.Status.Conditions, c)
	case pod.Status.Conditions[i].Status != c.Status:
		pod.Status.Conditions[i] = c
	}
}

func (k Kubelets) containerStatus(pod *corev1.Pod, c corev1.Container, at stage, finished metav1.Time) corev1.ContainerStatus {
	status := corev1.ContainerStatus{Name: c.Name, Image: c.Image, Ready: at == ready, Started: new(at == started || at == ready)}
	for _, m := range c.VolumeMounts {
		status.VolumeMounts = append(status.VolumeMounts, corev1.VolumeMountStatus{Name: m.Name, MountPath: m.MountPath, ReadOnly: m.ReadOnly})
	}
	if at == creating {
		status.State.Waiting = &corev1.ContainerStateWaiting{Reason: "ContainerCreating"}
		return status
	}
	repository, _, _ := strings.Cut(c.Image, ":")
	status.ImageID = repository + "@sha256:" + fake.New(k.Seed, c.Image).Hex(64)
	status.ContainerID = "containerd://" + fake.New(k.Seed, pod.UID, c.Name).Hex(64)
	status.AllocatedResources, status.Resources = c.Resources.Requests, &c.Resources
	if at == terminated {
		status.State.Terminated = &corev1.ContainerStateTerminated{
			Reason: "Completed", StartedAt: *pod.Status.StartTime, FinishedAt: finished, ContainerID: status.ContainerID,
		}
	} else {
		status.State.Running = &corev1.ContainerStateRunning{StartedAt: *pod.Status.StartTime}
	}
	return status
}

// report creates the events of a stage.
func (k Kubelets) report(ctx context.Context, pod *corev1.Pod, at stage) error {
	for _, c := range pod.Spec.Containers {
		var events [][2]string
		if at == started {
			events = [][2]string{
				{"Pulled", fmt.Sprintf("Container image %q already present on machine", c.Image)},
				{"Created", "Created container: " + c.Name},
				{"Started", "Started container " + c.Name},
			}
		} else if pod.DeletionTimestamp != nil {
			events = [][2]string{{"Killing", "Stopping container " + c.Name}}
		}
		for _, e := range events {
			now := metav1.Now()
			_, err := k.Client.CoreV1().Events(pod.Namespace).Create(ctx, &corev1.Event{
				Name: fmt.Sprintf("%s.%x", pod.Name, now.UnixNano()),
				InvolvedObject: corev1.ObjectReference{
					APIVersion: "v1", Kind: "Pod", Namespace: pod.Namespace, Name: pod.Name, UID: pod.UID,
					ResourceVersion: pod.ResourceVersion, FieldPath: "spec.containers{" + c.Name + "}",
				},
				Reason: e[0], Message: e[1], Type: corev1.EventTypeNormal, Count: 1, FirstTimestamp: now, LastTimestamp: now,
				Source:              corev1.EventSource{Component: "kubelet", Host: pod.Spec.NodeName},
				ReportingController: "kubelet", ReportingInstance: pod.Spec.NodeName,
			}, metav1.CreateOptions{})
			if err != nil {
				return err
			}
		}
	}
	return nil
}
