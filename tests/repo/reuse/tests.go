package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
)

// goTests runs the tests of some packages, each as a step.
type goTests struct {
	passes *passes
	report *report

	buildFlags, testFlags []string
	prepare               string
	jobs                  int
}

func (g *goTests) parse(args []string) (patterns []string, err error) {
	into := func(list *[]string) func(string) error {
		return func(value string) error {
			*list = append(*list, value)
			return nil
		}
	}
	flags := flag.NewFlagSet("reuse test", flag.ContinueOnError)
	flags.Func("build", "a build flag of the go command, such as -race", into(&g.buildFlags))
	flags.Func("with", "a flag of the test binaries, such as -test.short", into(&g.testFlags))
	flags.StringVar(&g.prepare, "prepare", "", "a shell command that builds what the tests need, if any must run")
	flags.IntVar(&g.jobs, "p", 1, "how many packages run at once")
	if err := flags.Parse(args); err != nil {
		return nil, err
	}
	if flags.NArg() == 0 || g.jobs < 1 {
		return nil, errors.New("test needs a package, and -p must be positive")
	}
	return flags.Args(), nil
}

func (g *goTests) key(p *testPackage) string {
	return fmt.Sprintf("%q %q %q %q", p.importPath, g.buildFlags, g.testFlags, g.prepare)
}

func (g *goTests) run(ctx context.Context, args []string) error {
	patterns, err := g.parse(args)
	if err != nil {
		return err
	}
	packages, err := listTests(ctx, g.passes.files, g.buildFlags, patterns)
	if err != nil {
		return err
	}
	if len(packages) == 0 {
		return fmt.Errorf("there are no tests in %v", patterns)
	}
	var due []*testPackage
	for _, p := range packages {
		if !g.passes.has(g.key(p)) {
			due = append(due, p)
		} else {
			err = errors.Join(err, g.report.reused(p.importPath))
		}
	}
	if err != nil || len(due) == 0 {
		return err
	}

	if g.prepare != "" {
		cmd := exec.CommandContext(ctx, "sh", "-ec", g.prepare)
		cmd.Dir, cmd.Stdout, cmd.Stderr = g.passes.files.root, g.report.out, g.report.out
		if err := cmd.Run(); err != nil {
			return fmt.Errorf("%s: %w", g.prepare, err)
		}
	}
	bin := filepath.Join(g.passes.files.root, "bin")
	if err := os.MkdirAll(bin, 0o755); err != nil {
		return err
	}
	dir, err := os.MkdirTemp(bin, "tests-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := link(ctx, dir, g.buildFlags, due, g.report.out); err != nil {
		return err
	}
	return g.runAll(ctx, due)
}

func (g *goTests) runAll(ctx context.Context, packages []*testPackage) error {
	var (
		running errgroup.Group
		failed  atomic.Int32
	)
	running.SetLimit(g.jobs)
	for _, p := range packages {
		running.Go(func() error {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			result, read, err := g.runOne(ctx, p)
			if err != nil {
				return err
			}
			if result.err != nil {
				failed.Add(1)
			}
			return errors.Join(g.report.ran(p.importPath, result), g.passes.update(ctx, g.key(p), read, result.err == nil))
		})
	}
	if err := running.Wait(); err != nil || failed.Load() == 0 {
		return err
	}
	return fmt.Errorf("the tests of %d of %d packages failed", failed.Load(), len(packages))
}

// runOne runs a test binary as go test does, and returns what it has depended on.
func (g *goTests) runOne(ctx context.Context, p *testPackage) (result, inputs, error) {
	// Unlike a pipe, a file does not keep this process waiting for a server that a test has left behind.
	printed, err := os.Create(p.binary + ".out")
	if err != nil {
		return result{}, inputs{}, err
	}
	defer printed.Close()
	log := p.binary + ".log"
	args := slices.Concat([]string{"-test.paniconexit0", "-test.testlogfile=" + log}, g.testFlags)
	cmd := exec.CommandContext(ctx, p.binary, args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = p.dir, printed, printed
	outcome := timed(cmd)
	if outcome.err != nil {
		outcome.log, err = os.ReadFile(printed.Name())
		outcome.log = fmt.Appendln(outcome.log, outcome.err)
		return outcome, inputs{}, err
	}

	read := p.built
	if g.prepare != "" {
		read.Scope = scopePrograms
	}
	// A simulation runs in a child process, which adds a suffix to the name of the log.
	logs, err := filepath.Glob(log + "*")
	for _, name := range logs {
		text, failed := os.ReadFile(name)
		err = errors.Join(err, failed)
		read.observe(g.passes.files, p.dir, string(text))
	}
	return outcome, read, err
}
