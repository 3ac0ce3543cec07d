package kubeadm

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/kubernetes"

	"github.com/holdfastdb/holdfast/tests/external/clientgo/internal/realnode"
)

// writes records the objects that API servers have acknowledged.
type writes struct {
	mu           sync.Mutex
	names        []string
	last         time.Time
	longestPause time.Duration
}

// whileWriting creates objects through each of the nodes during an action, and checks that the store has them all
// afterwards. It returns the longest time in which no node accepted a write.
func (c *cluster) whileWriting(t *testing.T, nodes []*realnode.Node, action func()) time.Duration {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	w := &writes{last: time.Now()}
	must(t, w.create(ctx, clientOf(t, nodes[0])))
	var writers sync.WaitGroup
	for _, n := range nodes {
		client := clientOf(t, n)
		writers.Go(func() {
			wait.Until(func() { w.create(ctx, client) }, 500*time.Millisecond, ctx.Done())
		})
	}
	action()
	stop()
	writers.Wait()
	must(t, w.create(t.Context(), clientOf(t, nodes[0])))

	// An API server's cache could hide a loss.
	const prefix = "/registry/configmaps/default/"
	stored := strings.Fields(nodes[0].Run(t, c.shell(t, nodes[0])+"etcdctl $TLS get --keys-only --prefix "+prefix))
	for _, name := range w.names {
		if !slices.Contains(stored, prefix+name) {
			t.Fatal("lost the acknowledged ConfigMap", name)
		}
	}
	t.Logf("%d writes, with a longest pause of %.1f s", len(w.names), w.longestPause.Seconds())
	return w.longestPause
}

func (w *writes) create(ctx context.Context, client kubernetes.Interface) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	object := &corev1.ConfigMap{GenerateName: "write-"}
	created, err := client.CoreV1().ConfigMaps("default").Create(ctx, object, metav1.CreateOptions{})
	if err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.names = append(w.names, created.Name)
	w.longestPause = max(w.longestPause, time.Since(w.last))
	w.last = time.Now()
	return nil
}
