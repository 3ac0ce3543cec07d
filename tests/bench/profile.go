package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
)

// profileFlag enables the pprof endpoints in both etcd and Holdfast.
const profileFlag = "--enable-pprof"

// profiled returns the URL paths of the profiles to take, keyed by file name suffix.
func profiled(seconds int, traced bool) map[string]string {
	if traced {
		return map[string]string{"trace": fmt.Sprintf("/debug/pprof/trace?seconds=%d", seconds)}
	}
	return map[string]string{
		"cpu.pprof":    fmt.Sprintf("/debug/pprof/profile?seconds=%d", seconds),
		"allocs.pprof": fmt.Sprintf("/debug/pprof/allocs?seconds=%d", seconds),
	}
}

// profileLayout enables pprof on every process that supports it and returns their addresses by
// name.
func profileLayout(layout runner.Layout) map[string]string {
	addresses := map[string]string{}
	for _, tier := range layout.Tiers {
		for i, p := range tier {
			if base, ok := strings.CutSuffix(p.Metrics, "/metrics"); ok {
				addresses[p.Name] = base
				tier[i].Args = append(tier[i].Args, profileFlag)
			}
		}
	}
	return addresses
}

// profile downloads the profiles of all processes concurrently and waits for them.
func (st *stage) profile(ctx context.Context) error {
	var all sync.WaitGroup
	var mu sync.Mutex
	var errs []error
	for name, base := range st.profiles {
		for kind, path := range profiled(max(1, int(st.measured.Seconds())), st.traced) {
			file := filepath.Join(st.profileTo, fmt.Sprintf("%s-%s.%s", st.title, name, kind))
			all.Go(func() {
				if err := download(ctx, base+path, file); err != nil {
					mu.Lock()
					errs = append(errs, fmt.Errorf("%s profile of %s: %w", kind, name, err))
					mu.Unlock()
				}
			})
		}
	}
	all.Wait()
	return errors.Join(errs...)
}

// download saves the response from url to a file.
func download(ctx context.Context, url, file string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }() // a close error does not affect the result
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", url, response.Status)
	}
	return os.WriteFile(file, body, 0o600)
}
