package node

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	corelisters "k8s.io/client-go/listers/core/v1"
	discoverylisters "k8s.io/client-go/listers/discovery/v1"
)

const (
	nodeName = "stand-in"
	// syncInterval is how often the node compares its state with the informers' caches.
	syncInterval = 100 * time.Millisecond
)

// Config is what a Node needs.
type Config struct {
	Client kubernetes.Interface
	// Dir receives the volumes, and logs/NAMESPACE/POD.log with the output of each container that has exited.
	Dir string
	Log *slog.Logger
}

// Node runs the pods of one cluster.
type Node struct {
	Config
	network   *network
	overrides sync.Map // the Resolver of each host name that has one

	pods       corelisters.PodLister
	claims     corelisters.PersistentVolumeClaimLister
	volumes    corelisters.PersistentVolumeLister
	secrets    corelisters.SecretLister
	configMaps corelisters.ConfigMapLister
	slices     discoverylisters.EndpointSliceLister

	stop  context.CancelFunc
	tasks sync.WaitGroup
}

// Start registers the node and runs pods until ctx ends. The caller must call Close.
func Start(ctx context.Context, config Config) (*Node, error) {
	object := &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: nodeName}}
	if _, err := config.Client.CoreV1().Nodes().Create(ctx, object, metav1.CreateOptions{}); err != nil {
		return nil, err
	}
	network, err := createNetwork(ctx)
	if err != nil {
		return nil, err
	}
	n := &Node{Config: config, network: network}
	ctx, n.stop = context.WithCancel(ctx)
	n.startInformers(ctx)
	if err := n.startDNS(ctx); err != nil {
		return nil, errors.Join(err, n.Close(ctx))
	}
	n.tasks.Go(func() {
		terminate := map[types.UID]context.CancelFunc{}
		for pause(ctx, syncInterval) {
			n.provision(ctx)
			n.syncPods(ctx, terminate)
		}
	})
	return n, nil
}

// Close kills and removes the node's containers and its network, even if ctx has ended.
func (n *Node) Close(ctx context.Context) error {
	n.stop()
	n.tasks.Wait()
	return n.network.remove(ctx)
}

func (n *Node) startInformers(ctx context.Context) {
	factory := informers.NewSharedInformerFactory(n.Client, 0)
	core := factory.Core().V1()
	n.pods, n.claims, n.volumes = core.Pods().Lister(), core.PersistentVolumeClaims().Lister(), core.PersistentVolumes().Lister()
	n.secrets, n.configMaps = core.Secrets().Lister(), core.ConfigMaps().Lister()
	n.slices = factory.Discovery().V1().EndpointSlices().Lister()
	factory.Start(ctx.Done())
	factory.WaitForCacheSync(ctx.Done())
}

// syncPods starts a worker for each new pod, and terminates those of deleted pods.
func (n *Node) syncPods(ctx context.Context, terminate map[types.UID]context.CancelFunc) {
	wanted := map[types.UID]bool{}
	for _, pod := range listAll(n.pods.List) {
		wanted[pod.UID] = pod.DeletionTimestamp == nil
		if terminate[pod.UID] == nil {
			w := newWorker(n, pod)
			var podCtx context.Context
			podCtx, terminate[pod.UID] = context.WithCancel(ctx)
			w.shutdown = ctx.Done()
			n.tasks.Go(func() { w.run(podCtx) })
		}
	}
	for uid, cancel := range terminate {
		if stays, exists := wanted[uid]; !stays {
			cancel()
			if !exists {
				delete(terminate, uid)
			}
		}
	}
}

// pause waits for a duration, and returns false if ctx ends first.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return ctx.Err() == nil
	}
}

// listAll returns all objects in an informer's cache, which cannot fail.
func listAll[T any](list func(labels.Selector) ([]T, error)) []T {
	objects, _ := list(labels.Everything())
	return objects
}
