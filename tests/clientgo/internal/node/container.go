package node

import (
	"context"
	"errors"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// projectInterval is how often a running container's Secrets and ConfigMaps are updated.
const projectInterval = time.Second

// container is one run of a pod's container.
type container struct {
	*worker
	spec corev1.Container
	id   string
}

// runContainer runs a container once, removes it, and reports whether it exited with 0.
func (w *worker) runContainer(ctx context.Context, spec corev1.Container, main bool) bool {
	c := &container{worker: w, spec: spec}
	if !w.retry(ctx, func() error { return c.create(ctx) }) {
		return false
	}
	defer c.remove(ctx)
	if _, err := docker(ctx, "start", c.id); err != nil {
		w.log.Warn("cannot start a container", "error", err)
		return false
	}
	w.log.Info("started", "container", spec.Name, "address", w.address)

	// Probes continue during the pod's termination.
	running, exited := context.WithCancel(context.WithoutCancel(ctx))
	var tasks sync.WaitGroup
	tasks.Go(func() { c.maintain(running, ctx.Done()) })
	if main {
		w.report(ctx, func(s *status) { s.phase, s.message = corev1.PodRunning, "" })
		tasks.Go(func() { c.probe(running) })
	}
	code, err := docker(ctx, "wait", c.id)
	exited()
	tasks.Wait()
	w.log.Info("exited", "container", spec.Name, "code", code, "error", err)
	w.report(ctx, func(s *status) { s.ready = false })
	return code == "0"
}

func (c *container) create(ctx context.Context) error {
	flags, err := c.createFlags(c.spec)
	if err == nil {
		c.id, err = docker(ctx, append([]string{"create"}, flags...)...)
	}
	return err
}

// maintain updates the container's volumes until it exits, which ends ctx, or until it must stop.
func (c *container) maintain(ctx context.Context, stop <-chan struct{}) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-stop:
			c.terminate(ctx)
			return
		case <-time.After(projectInterval):
			_ = c.projectVolumes() // a volume keeps its files if its source is deleted
		}
	}
}

// terminate runs the preStop sleep, sends SIGTERM and, after the grace period, SIGKILL. A node that shuts
// down kills at once.
func (c *container) terminate(ctx context.Context) {
	defer func() {
		if ctx.Err() == nil {
			_, _ = docker(ctx, "kill", c.id) // fails if the container has just exited
		}
	}()
	sleep := time.After(preStopSleep(c.spec))
	grace := time.After(time.Duration(*c.pod.Spec.TerminationGracePeriodSeconds) * time.Second)
	for {
		select {
		case <-sleep:
			_, _ = docker(ctx, "kill", "--signal=TERM", c.id)
		case <-grace:
			c.log.Warn("the grace period has ended")
			return
		case <-c.shutdown:
			return
		case <-ctx.Done():
			return
		}
	}
}

func preStopSleep(c corev1.Container) time.Duration {
	if c.Lifecycle == nil || c.Lifecycle.PreStop == nil || c.Lifecycle.PreStop.Sleep == nil {
		return 0
	}
	return time.Duration(c.Lifecycle.PreStop.Sleep.Seconds) * time.Second
}

// remove saves the container's output and removes it.
func (c *container) remove(ctx context.Context) {
	saved := c.saveLog(context.WithoutCancel(ctx))
	_, removed := docker(ctx, "rm", "--force", c.id)
	if err := errors.Join(saved, removed); err != nil {
		c.log.Warn("cannot clean up a container", "id", c.id, "error", err)
	}
}
