package sim

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/dustin/go-humanize"

	node "github.com/holdfastdb/holdfast/consensus-node/app"
	holdfast "github.com/holdfastdb/holdfast/deploy/app"
	lease "github.com/holdfastdb/holdfast/lease-service/app"
	proxy "github.com/holdfastdb/holdfast/proxy/app"
	"github.com/holdfastdb/holdfast/services/base/failure"
	"github.com/holdfastdb/holdfast/services/config"
	"github.com/holdfastdb/holdfast/tests/internal/world"
	hub "github.com/holdfastdb/holdfast/watch-hub/app"
)

// mainFunc is what a program's main function passes to process.Exec.
type mainFunc func(ctx context.Context, src config.Source, stdout, stderr io.Writer) error

// programAt returns the program at a path from framework.Program, or nil for etcd, its tools and released builds.
func programAt(path string) world.Program {
	name := filepath.Base(path)
	main := map[string]mainFunc{
		"holdfast": holdfastMain, node.Program: node.Main, hub.Program: hub.Main, lease.Program: lease.Main, proxy.Program: proxy.Main,
	}[name]
	switch {
	case strings.HasPrefix(filepath.Base(filepath.Dir(path)), "released"):
		return nil
	case name == "nats-server":
		return func(ctx context.Context, call world.Call) int { return exitCode(name, call, serveNATS(ctx, call)) }
	case main == nil:
		return nil
	}
	return func(ctx context.Context, call world.Call) int {
		src := config.Source{Args: call.Args, Env: call.Env, ReadFile: os.ReadFile, MemoryLimit: memoryLimit(call.Env)}
		return exitCode(name, call, main(ctx, src, call.Stdout, call.Stderr))
	}
}

// memoryLimit returns the size in the last GOMEMLIMIT of a simulated program, or 0. The program has no runtime of its
// own that would read the variable.
func memoryLimit(env []string) int64 {
	var limit uint64
	for _, variable := range env {
		if value, ok := strings.CutPrefix(variable, "GOMEMLIMIT="); ok {
			limit, _ = humanize.ParseBytes(value) // 0 for "off"
		}
	}
	return int64(limit)
}

func holdfastMain(ctx context.Context, src config.Source, stdout, stderr io.Writer) error {
	if len(src.Args) > 0 && src.Args[0] == "ctl" {
		return ctl(ctx, src.Args[1:])
	}
	return holdfast.Main(ctx, src, stdout, stderr)
}

// exitCode prints an error as process.Main does, which cannot run here because it handles real signals.
func exitCode(name string, call world.Call, err error) int {
	if err != nil && err.Error() != "" {
		fmt.Fprintf(call.Stderr, "%s: %s\n", name, strings.ReplaceAll(strings.TrimSpace(strings.TrimPrefix(err.Error(), name+": ")), "\n", "; "))
	}
	return failure.ExitCode(err)
}
