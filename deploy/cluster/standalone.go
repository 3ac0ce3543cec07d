package main

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/holdfastdb/holdfast/deploy/cluster/runner"
)

// readyPrefix is the start of the ready line, which lists the client URLs.
const readyPrefix = "holdfast: ready, clients at "

// runStandalone runs bin/holdfast until it exits or ctx is done. It forwards the output unchanged
// and prints three example commands after the ready line. A non-zero exit code is returned as a
// childError.
func runStandalone(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	set := flag.NewFlagSet("cluster standalone", flag.ContinueOnError)
	set.SetOutput(stderr)
	bin := set.String("bin", "bin", "Directory that contains the programs.")
	grace := set.Duration("stop-timeout", 15*time.Second, "Time to wait for the process to exit before killing it.")
	if err := set.Parse(args); err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, filepath.Join(*bin, "holdfast"), set.Args()...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = *grace
	cmd.SysProcAttr = runner.ChildAttributes() // Ctrl-C reaches the child only once, through ctx
	cmd.Stderr = stderr
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	out, err := cmd.StdoutPipe()
	if err != nil {
		return fmt.Errorf("start holdfast: %w", err)
	}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start holdfast: %w", err)
	}
	passOn(out, stdout, *bin)
	return childExit(ctx, cmd.Wait())
}

// passOn copies the child's output until it is closed, adding the example commands after the ready
// line.
func passOn(from io.Reader, to io.Writer, bin string) {
	lines := bufio.NewReader(from)
	for {
		line, err := lines.ReadString('\n')
		_, _ = io.WriteString(to, line)
		if urls, ok := strings.CutPrefix(strings.TrimSpace(line), readyPrefix); ok {
			_, _ = io.WriteString(to, whatToTry(bin, urls))
		}
		if err != nil {
			return
		}
	}
}

// whatToTry returns three example commands for a second terminal. It omits --endpoints for
// the default, 127.0.0.1:2379.
func whatToTry(bin, urls string) string {
	ctl := filepath.Join(bin, "holdfast") + " ctl"
	if urls != "http://127.0.0.1:2379" {
		ctl += " --endpoints=" + urls
	}
	return fmt.Sprintf("Try, in another terminal:\n"+
		"  %[1]s put greeting hello\n  %[1]s get greeting\n  %[1]s watch greeting\n", ctl)
}

// childExit converts the result of waiting for the child to this command's error. The child's exit
// code is preserved, even after a shutdown signal. A child that was killed is reported as an error.
func childExit(ctx context.Context, err error) error {
	exit, exited := errors.AsType[*exec.ExitError](err)
	switch {
	case err == nil:
		return nil
	case exited && exit.ExitCode() > 0:
		return childError(exit.ExitCode())
	case ctx.Err() != nil && errors.Is(err, context.Canceled):
		return nil // the child exited with 0 after SIGTERM
	default:
		return fmt.Errorf("holdfast: %w", err)
	}
}
