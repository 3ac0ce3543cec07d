package kubernetes

import (
	"fmt"
	"maps"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// system is a store, an API server and its informers.
type system struct {
	store     *store
	api       *apiServer
	informers []*informer
	names     int // how many newName has returned
}

// startSystem starts an API server that reaches the store at the given endpoints, and the informers.
func startSystem(t *testing.T, s *store, endpoints []string) *system {
	t.Helper()
	api := startAPIServer(t, s.Cluster, endpoints)
	api.create(t, "/api/v1/namespaces", object{Metadata: metadata{Name: namespace}})
	return &system{store: s, api: api, informers: startInformers(t, s.Cluster, api)}
}

func (s *system) newName(kind string) string {
	s.names++
	return fmt.Sprintf("%s%d", kind, s.names)
}

// startWorkload starts writing new objects. It leaves those of earlier workloads as they are.
func (s *system) startWorkload(t *testing.T) *workload {
	return startWorkload(t, s.api, s.newName("workload"))
}

// awaitProgress waits until every informer has seen several writes that were made after this call.
func (s *system) awaitProgress(t *testing.T, when string) {
	t.Helper()
	s.awaitProgressAfter(t, s.store.revision(t), when)
}

// awaitProgressAfter waits until every informer has seen several writes above the revision.
func (s *system) awaitProgressAfter(t *testing.T, revision int64, when string) {
	t.Helper()
	const changesMin = 10
	for _, i := range s.informers {
		await(t, "progress "+when, func() error {
			if count := i.report(t).changesAfter(revision); count < changesMin {
				return fmt.Errorf("%s has seen %d changes after revision %d", i.name, count, revision)
			}
			return nil
		})
	}
}

// awaitConvergence waits until the cache and the event handler of every informer agree with the
// store, and returns their reports. No workload may be running.
func (s *system) awaitConvergence(t *testing.T) map[*informer]report {
	t.Helper()
	reports := map[*informer]report{}
	for _, i := range s.informers {
		await(t, "the cache of "+i.name, func() error {
			stored, _ := s.store.read(t, i.resource)
			reports[i] = i.report(t)
			if cached, handled := reports[i].cached(), reports[i].handled(); !maps.Equal(cached, stored) || !maps.Equal(handled, stored) {
				return fmt.Errorf("\nstored:  %v\ncached:  %v\nhandled: %v", stored, cached, handled)
			}
			return nil
		})
	}
	return reports
}

// settle is like awaitConvergence, but first creates an object of each resource. Once an informer has
// that object, no earlier change is still on its way.
func (s *system) settle(t *testing.T) map[*informer]report {
	t.Helper()
	for _, resource := range resources {
		s.api.create(t, collection(resource), nextObject(resource, metadata{Name: s.newName("marker")}))
	}
	return s.awaitConvergence(t)
}

// compact discards the history that all watches have passed, as the API server does every five
// minutes. A watch that later resumes from too old a revision makes its cache list again.
func (s *system) compact(t *testing.T) {
	t.Helper()
	revision := s.store.revision(t)
	s.awaitProgressAfter(t, revision, "before the compaction")
	s.api.awaitCaches(t, revision)
	_, err := s.store.client.Compact(t.Context(), revision)
	require.NoError(t, err)
}

// cacheInitializations returns how often each watch cache has listed its resource, once all of them
// are current.
func (s *system) cacheInitializations(t *testing.T) map[string]int64 {
	t.Helper()
	s.api.awaitCaches(t, s.store.revision(t))
	return s.api.cacheMetric(t, "initializations_total")
}

// requireUninterrupted calls disturb while a workload runs. It checks that the informers get every
// change, and that neither they nor the API server's watch caches list again.
func (s *system) requireUninterrupted(t *testing.T, disturb func()) {
	t.Helper()
	before, initializations := s.settle(t), s.cacheInitializations(t)
	w := s.startWorkload(t)
	s.compact(t)
	disturb()
	s.awaitProgress(t, "at the end")
	acknowledged := w.stop()

	for i, after := range s.settle(t) {
		assert.Equal(t, before[i].Lists, after.Lists, "%s listed again", i.name)
		require.NoError(t, checkChanges(after.Changes[len(before[i].Changes):], acknowledged[i.resource]), i.name)
		assert.Equal(t, after.cached(), s.api.list(t, i.resource), "a consistent list differs from the store")
	}
	assert.Equal(t, initializations, s.cacheInitializations(t), "watch caches listed again")
	for labels := range s.api.cacheMetric(t, "consistent_read_total") {
		assert.NotContains(t, labels, `fallback="true"`, "a watch cache got no answer to its progress requests")
	}
}
