// Command record runs a real Kubernetes control plane with stand-in kubelets, rolls out generated workloads,
// and saves the history of its store for the benchmark. tests/bench/README.md describes the file.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/holdfastdb/holdfast/tests/external/clientgo/internal/controlplane"
	"github.com/holdfastdb/holdfast/tests/external/clientgo/internal/hollow"
	"github.com/holdfastdb/holdfast/tests/external/clientgo/internal/workloads"
)

var (
	programs = flag.String("bin", "bin", "directory that contains the programs")
	out      = flag.String("out", "bin/recording.jsonl", "file to write; empty for none")
	storage  = flag.String("storage", "", "comma-separated client URLs of an empty store (default a new standalone Holdfast)")
	seed     = flag.Uint64("seed", 1, "seed of the nodes and workloads")
	nodes    = flag.Int("nodes", 100, "number of nodes")
	apps     = flag.Int("apps", 48, "number of workloads")
	rollouts = flag.Int("rollouts", 2, "number of updates of each workload")
	timeout  = flag.Duration("timeout", 30*time.Minute, "limit of the whole run")
)

// concurrentRollouts is the number of workloads that change at once.
const concurrentRollouts = 16

func main() {
	flag.Parse()
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "record:", err)
		os.Exit(1)
	}
}

func run() error {
	if *nodes < len(hollow.Pools) || *apps < 1 || *rollouts < 0 || flag.NArg() > 0 {
		return fmt.Errorf("-nodes must be at least %d, -apps at least 1 and -rollouts at least 0, without further arguments", len(hollow.Pools))
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	ctx, cancel := context.WithTimeout(ctx, *timeout)
	defer cancel()
	bin, err := filepath.Abs(*programs)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "holdfast-record-")
	if err != nil {
		return err
	}
	if err := record(ctx, bin, dir); err != nil {
		return fmt.Errorf("%w; the logs are in %s", err, dir)
	}
	return os.RemoveAll(dir)
}

func record(ctx context.Context, bin, dir string) error {
	plane, err := controlplane.Start(ctx, bin, dir, controlplane.Options{Storage: *storage})
	if err != nil {
		return err
	}
	defer plane.Close()
	client, err := plane.ClientFor("kubelet")
	if err != nil {
		return err
	}
	running, stop := context.WithCancel(ctx)
	kubelets := make(chan error, 1)
	go func() {
		kubelets <- hollow.Kubelets{Client: client, Nodes: *nodes, Seed: *seed}.Run(running)
		stop()
	}()
	err = rollOut(running, plane)
	stop()
	if err := errors.Join(<-kubelets, err); err != nil || *out == "" {
		return err
	}
	return save(ctx, plane.Storage, *out)
}

// rollOut takes each workload through all its releases.
func rollOut(ctx context.Context, plane *controlplane.ControlPlane) error {
	for release := range 1 + *rollouts {
		fmt.Printf("rolling out release %d of %d\n", release+1, 1+*rollouts)
		group, ctx := errgroup.WithContext(ctx)
		group.SetLimit(concurrentRollouts)
		for _, app := range workloads.Generate(*seed, *apps) {
			group.Go(func() error {
				client, err := plane.ClientFor(app.Manager)
				if err == nil {
					err = app.RollOut(ctx, client, release)
				}
				if err != nil {
					return fmt.Errorf("%v: %w", app, err)
				}
				return nil
			})
		}
		if err := group.Wait(); err != nil {
			return err
		}
	}
	return nil
}
