// Package hollow imitates what kubelets write to the API server: nodes, their leases, the status of pods, and
// events. It runs no container. The pods of Jobs succeed, and all others become ready.
package hollow

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/util/workqueue"
)

const workers = 8

// Kubelets are the kubelets of all nodes.
type Kubelets struct {
	// Client should have the field manager "kubelet".
	Client kubernetes.Interface
	Nodes  int
	Seed   uint64
}

// Run registers the nodes and advances their pods until ctx ends. It logs and retries failed updates.
func (k Kubelets) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	var tasks sync.WaitGroup
	defer tasks.Wait()
	defer cancel()
	for i := range k.Nodes {
		node, err := k.register(ctx, i)
		if err != nil {
			return fmt.Errorf("register node %d: %w", i, err)
		}
		tasks.Go(func() { k.heartbeat(ctx, node) })
	}

	queue := workqueue.NewTypedRateLimitingQueue(workqueue.DefaultTypedControllerRateLimiter[cache.ObjectName]())
	defer queue.ShutDown()
	factory := informers.NewSharedInformerFactory(k.Client, 0)
	pods, nodes := factory.Core().V1().Pods(), factory.Core().V1().Nodes().Lister()
	changed := func(pod any) { queue.AddAfter(cache.MetaObjectToName(pod.(*corev1.Pod)), 200*time.Millisecond) }
	if _, err := pods.Informer().AddEventHandler(cache.ResourceEventHandlerFuncs{AddFunc: changed, UpdateFunc: func(_, pod any) { changed(pod) }}); err != nil {
		return err
	}
	factory.Start(ctx.Done())
	factory.WaitForCacheSync(ctx.Done())
	step := func(name cache.ObjectName) error {
		pod, err := pods.Lister().Pods(name.Namespace).Get(name.Name)
		if err != nil || pod.Spec.NodeName == "" {
			return err
		}
		node, err := nodes.Get(pod.Spec.NodeName)
		if err != nil {
			return err
		}
		return k.advance(ctx, pod.DeepCopy(), node)
	}
	for range workers {
		tasks.Go(func() {
			for name, closed := queue.Get(); !closed; name, closed = queue.Get() {
				if err := step(name); unexpected(ctx, err) {
					slog.Warn("cannot update a pod", "pod", name, "error", err)
					queue.AddRateLimited(name)
				}
				queue.Done(name)
			}
		})
	}
	<-ctx.Done()
	return nil
}

// unexpected reports whether err needs a retry. After a conflict, the informer delivers the newer object.
func unexpected(ctx context.Context, err error) bool {
	return err != nil && ctx.Err() == nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err)
}
