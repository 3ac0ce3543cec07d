package kubernetes

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"testing"
	"time"
)

const (
	writersPerResource = 2
	objectsPerWriter   = 5
	writeInterval      = 50 * time.Millisecond
)

// workload creates, updates and deletes objects through the API server. Each write depends on the
// resource version that its writer has just read, so a write with an unknown outcome does no harm.
type workload struct {
	api     *apiServer
	stopped chan struct{}
	writers sync.WaitGroup

	mu sync.Mutex
	// acknowledged has the successful writes, by resource. A deletion has the resource version of the
	// deleted object, because the response does not have its own.
	acknowledged map[string][]change
	failed       int
	lastErr      error
}

// startWorkload starts writing objects whose names begin with prefix.
func startWorkload(t *testing.T, api *apiServer, prefix string) *workload {
	w := &workload{api: api, stopped: make(chan struct{}), acknowledged: map[string][]change{}}
	for _, resource := range resources {
		for i := range writersPerResource {
			w.writers.Go(func() { w.run(t.Context(), resource, fmt.Sprintf("%s-%d", prefix, i)) })
		}
	}
	t.Cleanup(func() {
		w.writers.Wait()
		t.Logf("%s: %d writes of ConfigMaps and %d of Events succeeded, and %d failed; last error: %v",
			prefix, len(w.acknowledged["configmaps"]), len(w.acknowledged["events"]), w.failed, w.lastErr)
	})
	return w
}

// stop lets the writes in progress finish, and returns all that were acknowledged, by resource.
func (w *workload) stop() map[string][]change {
	close(w.stopped)
	w.writers.Wait()
	return w.acknowledged
}

func (w *workload) run(ctx context.Context, resource, prefix string) {
	tick := time.NewTicker(writeInterval)
	defer tick.Stop()
	for i := 0; ; i = (i + 1) % objectsPerWriter {
		select {
		case <-ctx.Done():
			return
		case <-w.stopped:
			return
		case <-tick.C:
		}
		// The objects have different lifetimes, so that all types of changes are mixed.
		done, err := w.write(ctx, resource, fmt.Sprintf("%s-%d", prefix, i), i+2)
		w.mu.Lock()
		if err == nil {
			w.acknowledged[resource] = append(w.acknowledged[resource], done)
		} else {
			w.failed, w.lastErr = w.failed+1, err
		}
		w.mu.Unlock()
	}
}

// write creates the object if it is missing, deletes it after writesMax writes, and otherwise updates it.
func (w *workload) write(ctx context.Context, resource, name string, writesMax int) (change, error) {
	path, o := collection(resource)+"/"+name, object{Metadata: metadata{Name: name}}
	status, err := w.api.call(ctx, http.MethodGet, path, nil, &o)
	switch {
	case status == http.StatusNotFound:
		_, err = w.api.call(ctx, http.MethodPost, collection(resource), nextObject(resource, o.Metadata), &o)
		return change{added, o.Metadata}, err
	case err != nil:
		return change{}, err
	case o.Metadata.Annotations.Writes < writesMax:
		_, err = w.api.call(ctx, http.MethodPut, path, nextObject(resource, o.Metadata), &o)
		return change{modified, o.Metadata}, err
	default:
		options := map[string]any{"preconditions": map[string]string{"resourceVersion": strconv.FormatInt(o.Metadata.ResourceVersion, 10)}}
		_, err = w.api.call(ctx, http.MethodDelete, path, options, nil)
		return change{deleted, o.Metadata}, err
	}
}
