package runner

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"syscall"
	"time"

	"github.com/holdfastdb/holdfast/services/base/host"
)

// pollEvery is the interval between readiness checks.
const pollEvery = 50 * time.Millisecond

// waitReady polls the process's readiness URL until it returns 200. It returns an error if the
// process exits or ctx is done first.
func (r *Runner) waitReady(ctx context.Context, name string) error {
	p := r.find(name)
	life, _ := r.latest(name)
	if p.Ready == "" {
		return nil
	}
	tick := time.NewTicker(pollEvery)
	defer tick.Stop()
	for {
		err := askReady(ctx, p.Ready, p.ReadyTLS)
		if err == nil {
			err = errors.New("another process responded on its port") // applies only if the process has exited
			if life.running() {
				return nil
			}
		}
		select {
		case <-life.done:
			return fmt.Errorf("%s exited before it was ready: %s", p.Name, life.how())
		case <-ctx.Done():
			return fmt.Errorf("%s is not ready: %w (last attempt: %w)", p.Name, context.Cause(ctx), err)
		case <-tick.C:
		}
	}
}

// askReady performs one readiness check.
func askReady(ctx context.Context, url string, config *tls.Config) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, http.NoBody)
	if err != nil {
		return err
	}
	transport := &http.Transport{TLSClientConfig: config, DisableKeepAlives: true, DialContext: host.Current().Dial}
	client := &http.Client{Timeout: 5 * time.Second, Transport: transport}
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s returned %s", url, resp.Status)
	}
	return nil
}

// killed reports whether err describes a process that was ended by SIGKILL.
func killed(err error) bool {
	status, ok := waitStatus(err)
	return ok && status.Signaled() && status.Signal() == syscall.SIGKILL
}
