package node

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"os/exec"
	"strings"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// probeClient uses a new connection for each probe, and no proxy.
var probeClient = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

// probe runs the container's probes until it exits, which ends ctx.
func (c *container) probe(ctx context.Context) {
	for err := range c.verdicts(ctx, c.spec.StartupProbe) {
		if err == nil {
			break
		}
		c.restart(ctx, err)
		return
	}
	var readiness sync.WaitGroup
	defer readiness.Wait()
	readiness.Go(func() {
		for err := range c.verdicts(ctx, c.spec.ReadinessProbe) {
			c.report(ctx, func(s *status) { s.ready = err == nil })
		}
	})
	for err := range c.verdicts(ctx, c.spec.LivenessProbe) {
		if err != nil {
			c.restart(ctx, err)
			return
		}
	}
}

func (c *container) restart(ctx context.Context, reason error) {
	c.log.Warn("a probe has failed", "error", reason)
	c.terminate(ctx)
}

// verdicts repeats a probe until ctx ends. It yields nil for each success, and the error of each failure
// from the failure threshold on. A missing probe succeeds once.
func (c *container) verdicts(ctx context.Context, p *corev1.Probe) iter.Seq[error] {
	return func(yield func(error) bool) {
		if p == nil {
			yield(nil)
			return
		}
		var failures int32
		for delay := p.InitialDelaySeconds; pause(ctx, time.Duration(delay)*time.Second); delay = p.PeriodSeconds {
			err := c.attempt(ctx, p)
			if failures++; err == nil {
				failures = 0
			}
			if ctx.Err() != nil || (err == nil || failures >= p.FailureThreshold) && !yield(err) {
				return
			}
		}
	}
}

func (c *container) attempt(ctx context.Context, p *corev1.Probe) error {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(p.TimeoutSeconds)*time.Second)
	defer cancel()
	switch {
	case p.HTTPGet != nil:
		return c.get(ctx, p.HTTPGet)
	case p.Exec != nil:
		return exec.CommandContext(ctx, "docker", append([]string{"exec", c.id}, p.Exec.Command...)...).Run()
	}
	return fmt.Errorf("the kind of the probe: %w", errors.ErrUnsupported)
}

func (c *container) get(ctx context.Context, action *corev1.HTTPGetAction) error {
	port := action.Port.IntVal
	for _, named := range c.spec.Ports {
		if named.Name == action.Port.String() {
			port = named.ContainerPort
		}
	}
	url := fmt.Sprintf("%s://%s:%d%s", strings.ToLower(string(action.Scheme)), c.address, port, action.Path)
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	response, err := probeClient.Do(request)
	if err != nil {
		return err
	}
	_ = response.Body.Close()
	if response.StatusCode >= http.StatusBadRequest {
		return fmt.Errorf("%s: %s", url, response.Status)
	}
	return nil
}
