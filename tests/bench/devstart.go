package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

func devStartRow() row {
	return row{
		name: "dev-start", firstStart: true,
		about: "start_ms is the time until the command of `holdfast dev` runs, or until a new etcd cluster is healthy",
	}
}

// measureFirstStart times one start without data.
func measureFirstStart(ctx context.Context, s settings, r row, name string, n int, output io.Writer) (result, error) {
	timed := timeDev
	if name == etcd {
		timed = timeEtcd
	}
	took, err := timed(ctx, s, r, output)
	return result{
		Row: r.name, System: name, Run: n, Time: time.Now().UTC().Truncate(time.Second),
		StartMs: milliseconds(took), Seconds: took.Seconds(),
	}, err
}

func timeEtcd(ctx context.Context, s settings, r row, output io.Writer) (time.Duration, error) {
	began := time.Now()
	sys, err := start(ctx, s, r, etcd, output)
	if err != nil {
		return 0, err
	}
	took := time.Since(began)
	return took, sys.stop(ctx)
}

func timeDev(ctx context.Context, s settings, r row, output io.Writer) (_ time.Duration, err error) {
	path, args := filepath.Join(s.bin, "holdfast"), []string{"dev", "--members", strconv.Itoa(r.nodes), "--", "echo"}
	env := append(os.Environ(), "TMPDIR="+cmp.Or(s.data, os.TempDir()))
	if s.pin {
		if path, args, err = pinned(s.serverCPU, path, args); err != nil {
			return 0, err
		}
		env = append(env, serverEnvironment()...)
	}
	var messages strings.Builder
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.Env, cmd.Stderr = env, io.MultiWriter(output, &messages)
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return 0, err
	}
	began := time.Now()
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	_, err = bufio.NewReader(stdout).ReadByte()
	took := time.Since(began)
	if err = errors.Join(err, cmd.Wait()); err != nil {
		return 0, fmt.Errorf("holdfast dev: %w: %s", err, &messages)
	}
	return took, nil
}
