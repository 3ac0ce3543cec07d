package main

import (
	"encoding/json"
	"net/http"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/tools/cache"
)

// report is the response to a GET. tests/external/kubernetes has the matching type.
type report struct {
	// Lists counts the requests for all objects, whether by LIST or by a watch with initial events.
	Lists int
	// ResourceVersion is where the informer would resume its watch.
	ResourceVersion string
	// Cache has the metadata of each cached object.
	Cache []metav1.ObjectMeta
	// Changes are the calls of the event handler, in order.
	Changes []change
}

type change struct {
	Type   watch.EventType
	Object metav1.ObjectMeta
}

// recorder is an informer's event handler, and the HTTP handler for its report. It keeps every
// change, so it is only for the length of a test.
type recorder struct {
	informer cache.SharedInformer

	mu      sync.Mutex
	lists   int
	changes []change
}

// countList sees the options of each request of the informer.
func (r *recorder) countList(options *metav1.ListOptions) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !options.Watch || options.SendInitialEvents != nil {
		r.lists++
	}
}

func (r *recorder) OnAdd(object any, _ bool) { r.record(watch.Added, object) }

func (r *recorder) OnUpdate(_, object any) { r.record(watch.Modified, object) }

func (r *recorder) OnDelete(object any) {
	if missed, ok := object.(cache.DeletedFinalStateUnknown); ok {
		object = missed.Obj
	}
	r.record(watch.Deleted, object)
}

func (r *recorder) record(kind watch.EventType, object any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.changes = append(r.changes, change{Type: kind, Object: metadata(object)})
}

// ServeHTTP responds with the report, or with status 503 until the informer has synced.
func (r *recorder) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	if !r.informer.HasSynced() {
		http.Error(w, "the informer has not synced", http.StatusServiceUnavailable)
		return
	}
	current := report{ResourceVersion: r.informer.LastSyncResourceVersion()}
	for _, object := range r.informer.GetStore().List() {
		current.Cache = append(current.Cache, metadata(object))
	}
	r.mu.Lock()
	current.Lists, current.Changes = r.lists, r.changes
	r.mu.Unlock()
	_ = json.NewEncoder(w).Encode(current) // the caller notices a truncated response
}

// metadata returns the fields that the tests compare.
func metadata(object any) metav1.ObjectMeta {
	o := object.(metav1.Object)
	return metav1.ObjectMeta{Name: o.GetName(), ResourceVersion: o.GetResourceVersion(), Annotations: o.GetAnnotations()}
}
