// Package workloads generates applications that differ as those of a real cluster do, and rolls them out.
package workloads

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/kubernetes"

	"github.com/holdfastdb/holdfast/tests/external/clientgo/internal/fake"
)

// kinds has each kind of workload in its share of all applications.
var kinds = []string{
	"Deployment", "Job", "Deployment", "StatefulSet", "Deployment", "DaemonSet", "Deployment", "Deployment", "Job", "Deployment", "StatefulSet", "Deployment",
}

// App is one workload with its Service, ConfigMap and Secret.
type App struct {
	// Manager is the tool that installs it.
	Manager string

	seed                  uint64
	kind, namespace, name string
	replicas              int32
}

// Generate returns count applications, which depend only on the seed.
func Generate(seed uint64, count int) []App {
	apps := make([]App, count)
	for i := range apps {
		s := fake.New(seed, "app", i)
		apps[i] = App{
			Manager: fake.Pick(s, "helm", "kubectl-client-side-apply", "argocd-controller"), seed: s.Uint64(), kind: kinds[i%len(kinds)],
			namespace: fake.New(seed, "namespace", s.IntN(count/4+1)).Words(2, "-"), name: s.Words(s.Between(2, 3), "-"),
			replicas: fake.Pick[int32](s, 1, 2, 3, 3, 5),
		}
		if apps[i].kind == "Deployment" {
			apps[i].replicas = fake.Pick[int32](s, 1, 2, 3, 4, 6, 10, 15, 24)
		}
	}
	return apps
}

func (a App) String() string { return a.kind + " " + a.namespace + "/" + a.name }

// source returns the random values of one aspect of the application. Those of a topic without the release
// stay the same in all releases.
func (a App) source(topic ...any) fake.Source { return fake.New(a.seed, topic...) }

// RollOut installs a release, counted from 0, and waits until it is complete.
func (a App) RollOut(ctx context.Context, client kubernetes.Interface, release int) error {
	_, err := client.CoreV1().Namespaces().Create(ctx, &corev1.Namespace{Name: a.namespace}, metav1.CreateOptions{})
	if err != nil && !apierrors.IsAlreadyExists(err) {
		return err
	}
	if err := a.configure(ctx, client, release); err != nil {
		return err
	}
	complete, err := a.run(ctx, client, release)
	if err != nil {
		return err
	}
	return wait.PollUntilContextCancel(ctx, time.Second, false, complete)
}

// run creates or updates the workload, and returns the check of its completion.
func (a App) run(ctx context.Context, client kubernetes.Interface, release int) (wait.ConditionWithContextFunc, error) {
	meta, template, selector := a.meta(release), a.template(release), &metav1.LabelSelector{MatchLabels: a.selector()}
	switch apps := client.AppsV1(); a.kind {
	case "Deployment":
		spec := appsv1.DeploymentSpec{Replicas: &a.replicas, Selector: selector, Template: template}
		return install(ctx, a, apps.Deployments(a.namespace), &appsv1.Deployment{ObjectMeta: meta, Spec: spec}, func(d *appsv1.Deployment) bool {
			s := d.Status
			return s.ObservedGeneration == d.Generation && s.Replicas == a.replicas && min(s.UpdatedReplicas, s.ReadyReplicas) == a.replicas
		})
	case "StatefulSet":
		spec := appsv1.StatefulSetSpec{Replicas: &a.replicas, Selector: selector, Template: template, ServiceName: a.name}
		return install(ctx, a, apps.StatefulSets(a.namespace), &appsv1.StatefulSet{ObjectMeta: meta, Spec: spec}, func(d *appsv1.StatefulSet) bool {
			return d.Status.ObservedGeneration == d.Generation && min(d.Status.UpdatedReplicas, d.Status.ReadyReplicas) == a.replicas
		})
	case "DaemonSet":
		spec := appsv1.DaemonSetSpec{Selector: selector, Template: template}
		spec.UpdateStrategy.RollingUpdate = &appsv1.RollingUpdateDaemonSet{MaxUnavailable: new(intstr.FromString("25%"))}
		return install(ctx, a, apps.DaemonSets(a.namespace), &appsv1.DaemonSet{ObjectMeta: meta, Spec: spec}, func(d *appsv1.DaemonSet) bool {
			s := d.Status
			return s.ObservedGeneration == d.Generation && s.NumberReady > 0 && min(s.UpdatedNumberScheduled, s.NumberReady) == s.DesiredNumberScheduled
		})
	default:
		meta.Name, template.Spec.RestartPolicy = fmt.Sprint(a.name, "-", release), corev1.RestartPolicyNever
		spec := batchv1.JobSpec{Completions: new(2 * a.replicas), Parallelism: &a.replicas, Template: template}
		return install(ctx, a, client.BatchV1().Jobs(a.namespace), &batchv1.Job{ObjectMeta: meta, Spec: spec}, func(j *batchv1.Job) bool {
			return j.Status.CompletionTime != nil
		})
	}
}

// objects is the client of one kind of object.
type objects[T any] interface {
	Get(context.Context, string, metav1.GetOptions) (T, error)
	Create(context.Context, T, metav1.CreateOptions) (T, error)
	Update(context.Context, T, metav1.UpdateOptions) (T, error)
}

// install creates or replaces an object, and returns a check that applies complete to its current state.
func install[T metav1.Object](ctx context.Context, a App, client objects[T], object T, complete func(T) bool) (wait.ConditionWithContextFunc, error) {
	if a.Manager != "helm" { // the others keep a copy of the object in it
		applied, err := json.Marshal(object)
		if err != nil {
			return nil, err
		}
		object.GetAnnotations()[corev1.LastAppliedConfigAnnotation] = string(applied)
	}
	_, err := client.Create(ctx, object, metav1.CreateOptions{})
	if apierrors.IsAlreadyExists(err) {
		_, err = client.Update(ctx, object, metav1.UpdateOptions{})
	}
	return func(ctx context.Context) (bool, error) {
		current, err := client.Get(ctx, object.GetName(), metav1.GetOptions{})
		return err == nil && complete(current), err
	}, err
}

func (a App) selector() map[string]string {
	return map[string]string{fake.Pick(a.source("selector"), "app", "app.kubernetes.io/name", "k8s-app"): a.name}
}

func (a App) meta(release int) metav1.ObjectMeta {
	s := a.source("meta")
	labels := map[string]string{"app.kubernetes.io/version": a.source("version", release).Version(), "app.kubernetes.io/managed-by": a.Manager}
	maps.Copy(labels, a.selector())
	for range s.IntN(6) {
		labels[fake.Pick(s, "", "example.com/")+s.Words(1, "")] = s.Words(s.Between(1, 2), "-")
	}
	annotations := map[string]string{"example.com/commit": a.source("commit", release).Hex(40)}
	for range s.IntN(8) {
		annotations[s.Words(1, "")+".example.com/"+s.Words(2, "-")] = s.Setting()
	}
	return metav1.ObjectMeta{Name: a.name, Labels: labels, Annotations: annotations}
}
