// Command reuse runs tests and checks, unless they have passed on this machine with the same inputs.
//
//	reuse test [-build FLAG]... [-with FLAG]... [-prepare COMMAND] PACKAGE...
//	reuse check [-scope SCOPE] NAME COMMAND...
//
// Go's test cache cannot do this for Holdfast. It does not notice that a program in bin/ has changed, and it knows
// files by their paths and times, so a new clone starts with nothing. This command knows them by their contents.
//
// The tests of one package are a step. No list says what such a step depends on: the go command names the packages
// that it links, and the test binary logs the files that it opens. What another process reads is unknown, so a test
// that starts one depends on a whole scope. A check is a step with a scope and nothing else.
//
// All test binaries are linked before the first one runs, so that no compiler starves a server with real timeouts.
//
// REUSE=off in the environment runs every step. If REUSE_REPORT names a file, each step adds a line to it with its
// result, wall time, CPU time and name.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "reuse:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, out io.Writer) error {
	if len(args) == 0 || args[0] != "test" && args[0] != "check" {
		return errors.New("the first argument must be test or check")
	}
	mode := os.Getenv("REUSE")
	if mode != "" && mode != "off" {
		return fmt.Errorf("REUSE must be off or empty, not %q", mode)
	}
	files, err := readCheckout(ctx)
	if err != nil {
		return err
	}
	passes, err := openPasses(ctx, files, mode == "off")
	if err != nil {
		return err
	}
	report := &report{out: out, path: os.Getenv("REUSE_REPORT")}
	if args[0] == "check" {
		return check(ctx, args[1:], passes, report)
	}
	tests := &goTests{passes: passes, report: report}
	return tests.run(ctx, args[1:])
}

// check runs a command that depends on all files of a scope.
func check(ctx context.Context, args []string, passes *passes, report *report) error {
	flags := flag.NewFlagSet("reuse check", flag.ContinueOnError)
	read := inputs{Scope: scopeAll}
	flags.Func("scope", "the files that the command reads: programs, code or all", read.Scope.parse)
	if err := flags.Parse(args); err != nil {
		return err
	}
	if flags.NArg() < 2 {
		return errors.New("check needs a name and a command")
	}
	name, command := flags.Arg(0), flags.Args()[1:]
	key := fmt.Sprintf("%q", args)
	if passes.has(key) {
		return report.reused(name)
	}
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Stdout, cmd.Stderr = report.out, report.out
	result := timed(cmd)
	if err := errors.Join(report.ran(name, result), passes.update(ctx, key, read, result.err == nil)); err != nil {
		return err
	}
	if result.err != nil {
		return fmt.Errorf("%s failed: %w", name, result.err)
	}
	return nil
}

// output runs a command in dir, or in the current directory if dir is empty, and returns what it prints.
func output(ctx context.Context, dir string, command ...string) (string, error) {
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	var problem strings.Builder
	cmd.Dir, cmd.Stderr = dir, &problem
	text, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w\n%s", filepath.Base(command[0]), command[1], err, &problem)
	}
	return string(text), nil
}
